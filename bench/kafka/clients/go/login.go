package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"github.com/segmentio/kafka-go"
	segmentiosasl "github.com/segmentio/kafka-go/sasl"
	segmentioplain "github.com/segmentio/kafka-go/sasl/plain"
	segmentioscram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func authority(path string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s holds no certificate", path)
	}
	return roots, nil
}

// Logs in and writes a record.
func (franz) login(ctx context.Context, mechanism, bootstrap, topic string, roots *x509.CertPool, user, password string) error {
	by := map[string]sasl.Mechanism{
		// The token stands in the password's place.
		"OAUTHBEARER":   oauth.Auth{Token: password}.AsMechanism(),
		"PLAIN":         plain.Auth{User: user, Pass: password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: user, Pass: password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(bootstrap), kgo.SASL(by[mechanism]), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.RecordRetries(1), kgo.RequestRetries(1),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	// A refusal comes as an error here, not as one that is tried again for ever.
	if err := client.Ping(ctx); err != nil {
		return fmt.Errorf("login: %w", err)
	}
	return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(mechanism)}).FirstErr()
}

func (segmentio) login(ctx context.Context, mechanism, bootstrap, topic string, roots *x509.CertPool, user, password string) error {
	var by segmentiosasl.Mechanism = segmentioplain.Mechanism{Username: user, Password: password}
	algorithms := map[string]segmentioscram.Algorithm{"SCRAM-SHA-256": segmentioscram.SHA256, "SCRAM-SHA-512": segmentioscram.SHA512}
	if algorithm, found := algorithms[mechanism]; found {
		proved, err := segmentioscram.Mechanism(algorithm, user, password)
		if err != nil {
			return err
		}
		by = proved
	}
	writer := &kafka.Writer{
		Addr: kafka.TCP(bootstrap), Topic: topic, RequiredAcks: kafka.RequireAll, MaxAttempts: 1, BatchTimeout: 10 * time.Millisecond,
		Transport: &kafka.Transport{TLS: &tls.Config{RootCAs: roots}, SASL: by},
	}
	if err := writer.WriteMessages(ctx, kafka.Message{Value: []byte(mechanism)}); err != nil {
		return fmt.Errorf("login: %w", err)
	}
	return writer.Close()
}

//! What is between the library and the line, for two things that it does not do.
//!
//! It takes any XML for a listing, also an error that comes with a status of success, and reads it as "there is nothing". Whoever
//! recovers a cluster or claims a bucket would believe it. And buckets with Object Lock refuse uploads without a checksum, which
//! others know nothing of: who is told that one is missing sends it from then on.

use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use md5::{Digest, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
    ReqwestConnector,
};
use object_store::{ClientOptions, HeaderValue};

/// Makes clients of that kind.
#[derive(Clone, Debug)]
pub(super) enum Connector {
    Plain,
    /// Signs a request again after adding its checksum.
    S3(Signer),
    /// For a container's credential service: replaces or removes the `Authorization` header.
    Token(Option<HeaderValue>),
}

#[derive(Clone, Debug)]
pub(super) struct Signer {
    pub credentials: AwsCredentialProvider,
    pub region: String,
}

impl Signer {
    /// Replaces the signature, if there is one, with one that covers all current headers.
    async fn sign_again(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        let Some(hex) = request.headers().get("x-amz-content-sha256") else { return Ok(()) };
        let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        // None for UNSIGNED-PAYLOAD.
        let digest: Option<Vec<u8>> = hex.as_bytes().chunks(2).map(byte).collect();
        let credential = self.credentials.get_credential().await?;
        request.headers_mut().remove("x-amz-security-token");
        let authorizer = AwsAuthorizer::new(&credential, "s3", &self.region).with_sign_payload(digest.is_some());
        authorizer.try_authorize(request, digest.as_deref())
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Line { client, connector: self.clone(), wants_md5: AtomicBool::new(false) }))
    }
}

#[derive(Debug)]
struct Line {
    client: HttpClient,
    connector: Connector,
    /// The store has refused an upload for want of its checksum.
    wants_md5: AtomicBool,
}

const MD5: &str = "content-md5";

impl HttpService for Line {
    fn call<'a, 'b>(&'a self, mut request: HttpRequest) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        'a: 'b,
        Self: 'b,
    {
        if let Connector::Token(token) = &self.connector {
            match token {
                Some(token) => request.headers_mut().insert("authorization", token.clone()),
                None => request.headers_mut().remove("authorization"),
            };
        }
        match request.method().as_str() {
            "PUT" => Box::pin(self.write(request)),
            "GET" if request.uri().query().is_some_and(asks_for_list) => Box::pin(self.list(request)),
            _ => Box::pin(self.client.execute(request)),
        }
    }
}

impl Line {
    async fn list(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = self.client.execute(request).await?;
        if !answer.status().is_success() {
            return Ok(answer);
        }
        let (head, body) = answer.into_parts();
        let body = body.bytes().await?;
        match is_list(&body) {
            true => Ok(HttpResponse::from_parts(head, body.into())),
            false => Err(HttpError::new(HttpErrorKind::Decode, NoList(body))),
        }
    }

    async fn write(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if self.wants_md5.load(Ordering::Relaxed) {
            return self.write_with_checksum(request).await;
        }
        let answer = self.client.execute(request.clone()).await?;
        if answer.status().as_u16() != 400 {
            return Ok(answer);
        }
        let (head, body) = answer.into_parts();
        let body = body.bytes().await?;
        if !body.to_ascii_lowercase().windows(MD5.len()).any(|word| word == MD5.as_bytes()) {
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        tracing::debug!("the bucket requires a checksum with each upload");
        self.wants_md5.store(true, Ordering::Relaxed);
        self.write_with_checksum(request).await
    }

    async fn write_with_checksum(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut request = summed(request).await?;
        if let Connector::S3(signer) = &self.connector {
            signer.sign_again(&mut request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        }
        self.client.execute(request).await
    }
}

/// With the MD5 of its body.
async fn summed(mut request: HttpRequest) -> Result<HttpRequest, HttpError> {
    let body: Vec<Bytes> = HttpResponseBody::new(request.body().clone()).bytes_stream().try_collect().await?;
    let sum = tokio::task::spawn_blocking(move || {
        let mut hasher = Md5::new();
        body.iter().for_each(|piece| hasher.update(piece));
        BASE64_STANDARD.encode(hasher.finalize())
    });
    let sum = sum.await.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
    let value = HeaderValue::from_str(&sum).map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
    request.headers_mut().insert(MD5, value);
    Ok(request)
}

/// S3 and Google, or Azure.
fn asks_for_list(query: &str) -> bool {
    query.split('&').any(|pair| pair == "list-type=2" || pair == "comp=list")
}

/// Whether the outermost element is one of a listing: `ListBucketResult`, or Azure's `EnumerationResults`.
fn is_list(body: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&body[..body.len().min(HEAD)]);
    let outermost = text.split('<').skip(1).find(|tag| !tag.starts_with(['?', '!']));
    outermost.is_some_and(|tag| tag.starts_with("ListBucket") || tag.starts_with("EnumerationResults"))
}

/// The outermost element begins within so many bytes.
const HEAD: usize = 1_024;

#[derive(Debug, thiserror::Error)]
#[error("Server returned error response: {}", String::from_utf8_lossy(.0))]
struct NoList(Bytes);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listings_are_listings() {
        let list = "<?xml version=\"1.0\"?>\n<!-- hello --><ListBucketResult xmlns=\"x\"><Name>b</Name>";
        assert!(is_list(list.as_bytes()) && is_list("\u{feff}<EnumerationResults ServiceEndpoint=\"x\">".as_bytes()));
        for other in
            ["", "<Error><Code>AccessDenied</Code></Error>", "<!DOCTYPE html><html>", "<ListAllMyBucketsResult>"]
        {
            assert!(!is_list(other.as_bytes()), "{other}");
        }
        assert!(asks_for_list("list-type=2&prefix=p%2F") && asks_for_list("restype=container&comp=list"));
        assert!(!asks_for_list("uploads"));
    }
}

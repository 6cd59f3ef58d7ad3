use super::*;

fn credential(digest: Digest, password: &str) -> Credential {
    let (salt, iterations) = (b"some salt".to_vec(), 4_096);
    let keys = digest.keys(&digest.salted(password.as_bytes(), &salt, iterations));
    Credential { iterations, salt, keys }
}

fn log_in(digest: Digest, user: &str, password: &str, known: &str) -> Result<Last, Refused> {
    let (client, first) = Client::new(digest, user, b"client");
    let first = First::read(digest, &first)?;
    assert_eq!(first.user, user);
    let (server, challenge) = first.challenge(credential(digest, known), b"server");
    let (proof, message) = client.prove(password.as_bytes(), &challenge)?;
    let last = server.check(&message)?;
    proof.check(&last.answer)?;
    Ok(last)
}

#[test]
fn who_knows_the_password_is_in() {
    for digest in Digest::ALL {
        for user in ["ann", "a=b,c=2C", "Zoë", "=3D"] {
            assert_eq!(log_in(digest, user, "secret, pärt=1", "secret, pärt=1").expect("in").user, user);
            assert_eq!(log_in(digest, user, "secret", "Secret"), Err(Refused));
        }
    }
}

/// The example of RFC 7677.
#[test]
fn the_bytes_are_those_of_the_standard() {
    let (salt, iterations) = (text::decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64"), 4_096);
    let digest = Digest::Sha256;
    let keys = digest.keys(&digest.salted(b"pencil", &salt, iterations));
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let server = Server {
        user: "user".to_owned(),
        digest,
        header: "n,,".to_owned(),
        nonce: nonce.to_owned(),
        client_nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(),
        signed: format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,"),
        keys,
    };
    let last = server.check(format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=").as_bytes());
    assert_eq!(last.expect("in").answer, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

#[test]
fn messages_that_mean_something_else_are_refused() {
    let first = |text: &str| First::read(Digest::Sha256, text.as_bytes()).map(|first| first.user);
    assert_eq!(first("n,a=ann,n=ann,r=x"), Ok("ann".to_owned()));
    let wrong = [
        "",
        "n",
        "n,,",
        "n,,n=ann",
        "n,,n=,r=x",
        "n,,n=ann,r=",
        "p=tls-unique,,n=ann,r=x",
        "n,a=bob,n=ann,r=x",
        "n,,m=ext,n=ann,r=x",
        "n,,n=ann,r=x,tokenauth=true",
        "n,,n=a=b,r=x",
        "n,bob,n=ann,r=x",
    ];
    wrong.iter().for_each(|text| assert_eq!(first(text), Err(Refused), "{text}"));
    assert_eq!(First::read(Digest::Sha256, &[0xff; 9]).map(|first| first.user), Err(Refused));

    let digest = Digest::Sha256;
    let server = || {
        let (client, message) = Client::new(digest, "ann", b"client");
        let (server, challenge) = First::read(digest, &message).expect("good").challenge(credential(digest, "p"), b"s");
        let (_, proof) = client.prove(b"p", &challenge).expect("good");
        (server, String::from_utf8(proof).expect("text"))
    };
    let (whole, proof) = server();
    assert!(whole.check(proof.as_bytes()).is_ok());
    let cut = proof.rsplit_once(",p=").expect("a proof").0.to_owned();
    for wrong in [
        String::new(),
        cut.clone(),
        format!("{cut},p="),
        format!("{cut},p=AAAA"),
        proof.replace("c=biws", "c=eSws"),
        proof.replace("r=", "r=x"),
        proof.replace(",p=", ",x=1,p="),
    ] {
        assert_eq!(server().0.check(wrong.as_bytes()), Err(Refused), "{wrong}");
    }
}

/// librdkafka before 2.6.1, which many distributions have: its nonce stands twice in the last message, and is signed so.
#[test]
fn a_client_that_says_its_nonce_twice_is_in() {
    let digest = Digest::Sha256;
    let last = |nonce_of: fn(&str, &str) -> String| {
        let first = First::read(digest, b"n,,n=ann,r=client").expect("good");
        let (server, challenge) = first.challenge(credential(digest, "p"), b"server");
        let challenge = String::from_utf8(challenge).expect("text");
        let nonce = challenge.split(',').next().and_then(|field| field.strip_prefix("r=")).expect("a nonce");
        let unproved = format!("c=biws,r={}", nonce_of("client", nonce));
        let signed = format!("n=ann,r=client,{challenge},{unproved}");
        let salted = digest.salted(b"p", b"some salt", 4_096);
        let signature = digest.hmac(&digest.keys(&salted).stored, &[signed.as_bytes()]);
        let proof = xor(&digest.hmac(&salted, &[b"Client Key"]), &signature);
        server.check(format!("{unproved},p={}", text::encode(&proof)).as_bytes()).map(|last| last.user)
    };
    assert_eq!(last(|_, ours| ours.to_owned()), Ok("ann".to_owned()));
    assert_eq!(last(|client, ours| format!("{client}{ours}")), Ok("ann".to_owned()));
    assert_eq!(last(|client, _| client.to_owned()), Err(Refused), "the server's part is what a replay lacks");
    assert_eq!(last(|_, ours| format!("other{ours}")), Err(Refused));
}

#[test]
fn a_server_that_does_not_know_the_password_is_found_out() {
    let (client, _) = Client::new(Digest::Sha512, "ann", b"client");
    let (proof, _) = client.prove(b"p", b"r=Y2xpZW50more,s=c2FsdA==,i=4096").expect("a challenge");
    assert_eq!(proof.check(b"v=AAAA"), Err(Refused));
    for challenge in
        ["r=Y2xpZW50,s=c2FsdA==,i=4096", "r=other,s=c2FsdA==,i=4096", "r=Y2xpZW50more,s=c2FsdA==,i=4000000000"]
    {
        let (client, _) = Client::new(Digest::Sha512, "ann", b"client");
        assert!(client.prove(b"p", challenge.as_bytes()).is_err(), "{challenge}");
    }
}

#[test]
fn optional_extensions_are_signed_and_ignored() {
    let digest = Digest::Sha256;
    let log_in = |in_first: &str, in_last: &str| {
        let bare = format!("n=ann,r=client{in_first}");
        let first = First::read(digest, format!("n,,{bare}").as_bytes())?;
        let (server, challenge) = first.challenge(credential(digest, "p"), b"server");
        let unproved = format!("c=biws,r={}{in_last}", server.nonce);
        let signed = format!("{bare},{},{unproved}", String::from_utf8_lossy(&challenge));
        let salted = digest.salted(b"p", b"some salt", 4_096);
        let signature = digest.hmac(&digest.keys(&salted).stored, &[signed.as_bytes()]);
        let proof = xor(&digest.hmac(&salted, &[b"Client Key"]), &signature);
        server.check(format!("{unproved},p={}", text::encode(&proof)).as_bytes()).map(|last| last.user)
    };
    assert_eq!(log_in(",x=1,tokenauth=false", ",y=a=b"), Ok("ann".to_owned()));
    for wrong in [",m=1", ",", ",x", ",=1"] {
        assert_eq!((log_in(wrong, ""), log_in("", wrong)), (Err(Refused), Err(Refused)), "{wrong}");
    }
}

#[test]
fn the_salts_of_an_unknown_user_look_like_generated_ones() {
    let salt = |digest| Credential::unknown(b"secret", digest, "nobody", 4_096).salt;
    assert_eq!(Digest::ALL.map(|digest| salt(digest).len()), [SALT_BYTES; 2]);
    assert_ne!(salt(Digest::Sha256), salt(Digest::Sha512));
}

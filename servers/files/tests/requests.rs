//! The forms in which today's clients send hosts, headers and signatures.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;
use files::client::{Client, sha256};
use files::local::{Cluster, Server};
use harness::certificates::{key_der, new_key, new_year, self_signed};
use harness::secrets::assert_hidden;
use loopback::process::{Signal, signal};
use tokio::io::AsyncWriteExt as _;

use crate::support::*;

/// The response to a request with exactly these headers.
pub(crate) async fn exchange(
    server: &Server,
    line: &str,
    headers: &BTreeMap<String, String>,
    body: &[u8],
) -> Result<String> {
    let lines = header_lines(headers);
    let len = body.len();
    let head =
        format!("{line} HTTP/1.1\r\n{lines}content-length: {len}\r\nconnection: close\r\n\r\n");
    let mut stream = send(server.listen, &head).await?;
    // A refusal may come before the end of the body.
    let _ = stream.write_all(body).await;
    Ok(response(stream).await)
}

async fn ask(server: &Server, line: &str, headers: &[(&str, &str)]) -> Result<String> {
    exchange(server, line, &server.client.sign(line, headers, &[])?, &[]).await
}

/// A put of `bucket/a` that is presigned with these parameters, and signs only the host.
fn presigned(cluster: &Cluster, more: &[&str]) -> Result<String> {
    let time = &cluster.servers[&1].client.sign("GET /", &[], &[])?["x-amz-date"];
    let scope = format!("{time:.8}/us-east-1/s3/aws4_request");
    let query = format!(
        "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Content-Sha256=UNSIGNED-PAYLOAD&\
         X-Amz-Credential={}%2F{}&X-Amz-Date={time}&X-Amz-Expires=900&X-Amz-SignedHeaders=host&{}",
        cluster.key.id,
        scope.replace('/', "%2F"),
        more.join("&")
    );
    let request = format!("PUT\n/bucket/a\n{query}\nhost:s3\n\nhost\nUNSIGNED-PAYLOAD");
    let text = format!(
        "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
        sha256(request.as_bytes())
    );
    let signature = cluster.key.signature(&scope, &text);
    Ok(format!("PUT /bucket/a?{query}&X-Amz-Signature={signature}"))
}

#[tokio::test]
async fn signed_parameters_count_as_headers_and_harmless_headers_are_ignored() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    let harmless = [
        ("x-amz-request-payer", "requester"),
        ("x-amz-next-years-default", "1"),
        ("x-amz-meta-lock", "a word of the user"),
    ];
    call(&server.client, "PUT /bucket/a", &harmless, "").await?;

    let mut headers = BTreeMap::from([("host".to_owned(), "s3".to_owned())]);
    let (meta, algorithm) = (
        "x-amz-meta-by=w%C3%A9b",
        "x-amz-sdk-checksum-algorithm=CRC32",
    );
    let line = presigned(
        &cluster,
        &["x-amz-checksum-crc32=NhCmhg%3D%3D", meta, algorithm],
    )?;
    has(
        &exchange(server, &line, &headers, b"other").await?,
        "BadDigest",
    );
    has(
        &exchange(server, &line, &headers, b"hello").await?,
        "200 OK",
    );
    let read = ask(server, "GET /bucket/a?x-amz-checksum-mode=ENABLED", &[]).await?;
    has(&read, "x-amz-meta-by: wéb");
    has(&read, "x-amz-checksum-crc32: NhCmhg==");
    let longer = format!("{line}&x-amz-meta-more=1");
    has(
        &exchange(server, &longer, &headers, b"hello").await?,
        "SignatureDoesNotMatch",
    );
    let broken = presigned(&cluster, &["x-amz-meta-by=a%0D%0Ab"])?;
    has(
        &exchange(server, &broken, &headers, b"").await?,
        "InvalidArgument",
    );

    // The default of the JavaScript SDK.
    let line = presigned(
        &cluster,
        &["x-amz-checksum-crc32=AAAAAA%3D%3D", meta, algorithm],
    )?;
    has(
        &exchange(server, &line, &headers, b"photo").await?,
        "200 OK",
    );
    headers.insert("x-amz-meta-by".into(), "another".into());
    has(&exchange(server, &line, &headers, b"").await?, "two values");
    assert_eq!(get(server, "a").await?, "photo");
    Ok(())
}

#[tokio::test]
async fn a_session_token_is_refused() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    let token = [("x-amz-security-token", "stale")];
    refused(
        call(&server.client, "PUT /bucket/a", &token, "").await,
        "InvalidToken",
    );

    let headers = BTreeMap::from([("host".to_owned(), "s3".to_owned())]);
    let line = presigned(&cluster, &["x-amz-security-token=stale"])?;
    has(
        &exchange(server, &line, &headers, b"").await?,
        "InvalidToken",
    );
    refused(get(server, "a").await, "NoSuchKey");
    Ok(())
}

#[tokio::test]
async fn repeated_headers_are_joined() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "a", "").await?;
    let ask_with = async |line: &str, name: &str, signed: &str, sent: [&str; 2]| {
        let mut headers = server.client.sign(line, &[(name, signed)], &[])?;
        headers.insert(name.into(), sent.join(&format!("\r\n{name}: ")));
        exchange(server, line, &headers, b"").await
    };
    let (line, colour) = ("PUT /bucket/a", "x-amz-meta-colour");
    let forged = ask_with(line, colour, "red", ["red", "green"]).await?;
    has(&forged, "SignatureDoesNotMatch");
    let stored = ask_with(line, colour, "red,green", ["red", "green"]).await?;
    has(&stored, "200 OK");
    let shown = ask(server, "HEAD /bucket/a", &[]).await?;
    has(&shown, "x-amz-meta-colour: red,green\r\n");

    // The second value counts too.
    let class = ["STANDARD", "GLACIER"];
    let refusal = ask_with(line, "x-amz-storage-class", &class.join(","), class).await?;
    has(&refusal, "NotImplemented");
    Ok(())
}

#[tokio::test]
async fn a_number_with_anything_after_its_digits_is_refused() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "a", "x").await?;
    // The first is a repeated header, after its values have been joined.
    for value in ["1,5", "1abc", "1.9"] {
        for (line, name) in [
            ("PUT /bucket/a", "x-amz-write-offset-bytes"),
            ("DELETE /bucket/a", "x-amz-if-match-size"),
        ] {
            let answer = call(&server.client, line, &[(name, value)], "").await;
            refused(answer, "has to be one integer");
        }
    }
    let listing = ask(server, "GET /bucket?max-keys=1abc", &[]).await?;
    has(&listing, "400 Bad Request");
    assert_eq!(get(server, "a").await?, "x");
    Ok(())
}

#[tokio::test]
async fn options_that_would_have_no_effect_are_refused() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "a", "data").await?;
    let namespace = ("x-amz-bucket-namespace", "account-regional");
    for (line, headers) in [
        ("PUT /other", &[namespace][..]),
        ("PUT /bucket/a", &[("x-amz-checksum-type", "COMPOSITE")]),
        ("GET /bucket/a?cors=", &[]),
        ("GET /bucket?attributes=", &[]),
    ] {
        has(&ask(server, line, headers).await?, "NotImplemented");
    }
    let digest = [
        ("x-amz-acl", "private"),
        ("x-amz-checksum-crc32", "AAAAAQ=="),
    ];
    for line in ["PUT /bucket?acl=", "PUT /bucket/a?acl="] {
        has(&ask(server, line, &digest).await?, "BadDigest");
    }
    assert_eq!(get(server, "a").await?, "data");
    Ok(())
}

#[tokio::test]
async fn a_bucket_in_the_host_name_is_served_below_a_domain_and_never_means_another() -> Result<()>
{
    let cluster = start(2, "--domain test --domain S3.test --domain bucket.example").await?;
    let client = &cluster.servers[&1].client;
    let at = async |host, line, body| call(client, line, &[("host", host)], body).await;
    at("archive.s3.test", "PUT /", "").await?;
    at("Bucket.s3.test.:9000", "PUT /archive/x", "hosted").await?;
    for host in [
        "s3.test",
        "bucket.example",
        "localhost",
        "[::1]:1",
        "other.name",
        "bucket.name",
    ] {
        assert_eq!(at(host, "GET /bucket/archive/x", "").await?, "hosted");
    }
    assert_eq!(
        texts(&at("bucket.test", "GET /", "").await?, "Key"),
        ["archive/x"]
    );
    for line in [
        "DELETE /archive",
        "DELETE /bucket",
        "PUT /archive/x",
        "PUT /empty.txt",
        "GET /",
        "GET /?list-type=2",
    ] {
        refused(at("bucket.s3.name", line, "").await, "--domain s3.name");
    }
    for line in ["GET /archive?list-type=2", "GET /?x-id=ListBuckets"] {
        at("bucket.s3.name", line, "").await?;
    }
    // A write does not trust what a read has found.
    at("new.one.name", "GET /archive", "").await?;
    at("s3.test", "PUT /new.one", "").await?;
    refused(
        at("new.one.name", "DELETE /archive", "").await,
        "--domain name",
    );
    let buckets = texts(&at("s3.test", "GET /", "").await?, "Name");
    assert_eq!(buckets, ["archive", "bucket", "new.one"]);
    refused(
        cluster.run("serve --dir 1 --domain s3.test:9000").await,
        "without a scheme",
    );
    Ok(())
}

#[tokio::test]
async fn regions_and_headers_that_s3s_cannot_parse_are_accepted_if_the_signature_holds()
-> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    let names: Vec<_> = (0..120).map(|it| format!("x-amz-meta-{it}")).collect();
    let mut stored = vec![
        ("expires", "0"),
        ("content-disposition", "inline; filename=ü"),
    ];
    stored.extend(names.iter().map(|it| (it.as_str(), "v")));
    call(&server.client, "PUT /bucket/a", &stored, "hello").await?;
    let read = ask(server, "GET /bucket/a", &[]).await?;
    for (name, value) in stored {
        has(&read, &format!("\r\n{name}: {value}\r\n"));
    }
    let renamed = "GET /bucket/a?response-content-disposition=%C3%A4";
    has(
        &ask(server, renamed, &[]).await?,
        "\r\ncontent-disposition: ä\r\n",
    );
    for (header, status) in [
        (("range", "bytes=0-1,3-4"), "200 OK"),
        (("if-modified-since", "tomorrow"), "200 OK"),
        (
            ("if-modified-since", "Thu, 1 Jan 1970 00:00:00 GMT"),
            "200 OK",
        ),
        (("if-modified-since", "Fri Dec 31 23:59:59 9999"), "304 Not"),
        (
            ("if-unmodified-since", "Sunday, 06-Nov-94 08:49:37 GMT"),
            "412 Pre",
        ),
        (("x-files-hidden-expires", "1"), "is reserved"),
    ] {
        has(&ask(server, "GET /bucket/a", &[header]).await?, status);
    }
    let unsigned = begin(server, "GET /bucket/a", 0, "range: lines=1\r\n").await?;
    has(&response(unsigned).await, "\r\n\r\nhello");
    let mut changed = server
        .client
        .sign("PUT /bucket/a", &[("expires", "0")], &[])?;
    changed.insert("expires".into(), "1".into());
    has(
        &exchange(server, "PUT /bucket/a", &changed, b"").await?,
        "SignatureDoesNotMatch",
    );

    for region in ["US", "RegionOne"] {
        let mut headers = server.client.sign("GET /bucket/a", &[], &[])?;
        headers.remove("authorization");
        let authorization = cluster
            .key
            .authorization("GET /bucket/a", &headers, region)?;
        headers.insert("authorization".into(), authorization);
        has(
            &exchange(server, "GET /bucket/a", &headers, b"").await?,
            "200 OK",
        );
        has(
            &exchange(server, "DELETE /bucket/a", &headers, b"").await?,
            "SignatureDoesNotMatch",
        );
    }
    Ok(())
}

/// <https://github.com/boto/botocore/issues/3755>
#[tokio::test]
async fn a_connection_ends_after_an_expect_that_got_no_100() -> Result<()> {
    let cluster = start(2, "").await?;
    let client = &cluster.servers[&1].client;
    for (body, closes) in [("", true), ("x", false)] {
        let expect = [("expect", "100-continue")];
        let put = async || {
            let response = client.send("PUT /bucket/a", &expect, body.into()).await?;
            holds(response.status().is_success()).map(|()| response)
        };
        assert_eq!(
            cluster
                .until(put)
                .await?
                .headers()
                .contains_key("connection"),
            closes
        );
    }
    Ok(())
}

#[tokio::test]
async fn nothing_can_be_added_to_a_presigned_url_of_version_2() -> Result<()> {
    use ring::hmac;
    let cluster = start(2, "").await?;
    let (server, key) = (&cluster.servers[&1], &cluster.key);
    let secret = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key.secret.as_bytes());
    let signature = hmac::sign(&secret, b"PUT\n\n\n4000000000\n/bucket/a");
    let signature = base64_simd::STANDARD.encode_to_string(signature);
    let url = format!(
        "/bucket/a?AWSAccessKeyId={}&Expires=4000000000&Signature={}",
        key.id,
        urlencoding::encode(&signature)
    );
    for (more, header, answer) in [
        ("", &b"a: b"[..], "200 OK"),
        ("&x-amz-meta-a=1", b"a: b", "SignatureDoesNotMatch"),
        (
            "&X-Amz-SignedHeaders=host",
            "content-type: text/html; ü".as_bytes(),
            "SignatureDoesNotMatch",
        ),
        // The other operation would fail, because it needs a body.
        ("&x-id=PutObjectTagging", b"a: b", "200 OK"),
        ("&tagging&tagging", b"a: b", "is repeated"),
        ("", b"x-amz-meta-a: \xff", "invalid header: x-amz-meta-a"),
    ] {
        let head = format!("PUT {url}{more} HTTP/1.0\r\ncontent-length: 0\r\n");
        let mut stream = send(server.listen, &head).await?;
        stream.write_all(&[header, b"\r\n\r\n"].concat()).await?;
        has(&response(stream).await, answer);
    }
    Ok(())
}

#[tokio::test]
async fn the_s3_port_has_a_certificate_of_its_own_that_is_renewed_and_names_its_host() -> Result<()>
{
    let mut cluster = start(2, "").await?;
    let (root, client) = (cluster.root.path().to_owned(), &cluster.servers[&1].client);
    call(client, "PUT /other", &[], "").await?;
    let certificate = root.join("s3.pem");
    let issue = |year, name: &str| self_signed(&certificate, &["127.0.0.1", name], new_year(year));
    let flags = "--s3-cert s3.pem --s3-key s3.key";
    let first = issue(2001, "expired.test");
    fs::write(root.join("s3.key"), new_key())?;
    cluster.kill(2).await?;
    let line = format!(
        "serve --dir 2 --listen {} {flags}",
        cluster.servers[&2].listen
    );
    refused(cluster.run(&line).await, "s3.key is not the key of s3.pem");
    fs::write(root.join("s3.key"), &first)?;
    cluster.serve_with(2, flags)?;
    let server = &cluster.servers[&2];
    let logged = async |line| {
        cluster
            .until(async || holds(server.log().contains(line)))
            .await
    };
    logged("a certificate in s3.pem has expired").await?;
    logged("answers S3 at https").await?;
    signal(pid(server), Signal::HUP)?;
    logged("read the certificates again").await?;
    fs::write(root.join("s3.key"), first.replace('\n', " "))?;
    logged("its line breaks are missing").await?;
    assert_hidden(&server.log(), &key_der(&first)[36..68]);

    let renew = async |year, name, expiry| {
        issue(year, name);
        let name = "files_s3_certificate_expiry_timestamp_seconds";
        cluster
            .until(async || holds(metric(server, name).await? == expiry))
            .await?;
        let (endpoint, key) = (format!("https://{}", server.listen), cluster.key.clone());
        let client = Client::new(&endpoint, key, Some(&root.join("s3.pem")))?;
        call(&client, "PUT /other/a", &[("host", "bucket.name.test")], "").await
    };
    renew(3000, "bucket.name.test", 32_503_680_000).await?;
    refused(
        renew(2100, "*.name.test", 4_102_444_800).await,
        "--domain name.test",
    );
    Ok(())
}

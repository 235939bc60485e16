//! The forms in which today's clients send hosts, headers, signatures and bodies.

use std::collections::BTreeMap;

use anyhow::Result;
use files::client::sha256;
use files::local::{Cluster, Server};
use tokio::io::AsyncWriteExt as _;

use crate::support::*;

/// The response to a request with exactly these headers.
async fn exchange(
    server: &Server,
    line: &str,
    headers: &BTreeMap<String, String>,
    body: &[u8],
) -> Result<String> {
    let lines: String = headers
        .iter()
        .map(|it| format!("{}: {}\r\n", it.0, it.1))
        .collect();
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

#[track_caller]
fn has(response: &str, words: &str) {
    assert!(response.contains(words), "{words:?} is not in: {response}");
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
    ] {
        refused(at("bucket.s3.name", line, "").await, "--domain s3.name");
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
async fn an_unsigned_chunk_of_any_size_is_streamed_wherever_its_framing_is_split() -> Result<()> {
    let cluster = start(2, "").await?;
    let (server, data) = (&cluster.servers[&1], random(18 * MIB));
    let headers = |len| {
        [
            (UNSIGNED.0, "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
            ("x-amz-decoded-content-length", len),
        ]
    };
    let crc = base64_simd::STANDARD.encode_to_string(crc32fast::hash(&data).to_be_bytes());
    let end = format!("\r\n0\r\nx-amz-checksum-crc32:{crc}\r\n\r\n");
    let body = [b"1200000\r\n", &data[..], end.as_bytes()].concat();
    call(&server.client, "PUT /bucket/a", &headers("18874368"), body).await?;
    assert!(get(server, "a").await? == data);

    // Each byte is a chunk of HTTP, and so arrives alone.
    let body = "2\r\nhe\r\n3\r\nllo\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n";
    let bytes: String = body.chars().map(|it| format!("1\r\n{it}\r\n")).collect();
    let signed = server.client.sign("PUT /bucket/a", &headers("5"), &[])?;
    let lines: String = signed
        .iter()
        .map(|it| format!("{}: {}\r\n", it.0, it.1))
        .collect();
    let request = format!(
        "PUT /bucket/a HTTP/1.1\r\n{lines}transfer-encoding: chunked\r\nconnection: close\r\n\r\n\
         {bytes}0\r\n\r\n"
    );
    has(
        &response(send(server.listen, &request).await?).await,
        "200 OK",
    );
    for (wrong, why) in [
        (body.replace("2\r\n", "1\r\n"), "malformed"),
        (body.replace("2\r\n", "z\r\n"), "malformed"),
        ("0".repeat(2000), "malformed"),
        ("5\r\nhel".into(), "IncompleteBody"),
        ("6\r\nother".into(), "BadDigest"),
    ] {
        refused(
            call(&server.client, "PUT /bucket/a", &headers("5"), wrong).await,
            why,
        );
    }
    assert_eq!(get(server, "a").await?, "hello");
    Ok(())
}

/// `s3s` keeps the types of these errors private, so `explain` reads their texts.
#[tokio::test]
async fn each_error_of_s3s_that_is_known_by_its_text_gets_its_code() -> Result<()> {
    let cluster = start(2, "").await?;
    let (server, line) = (&cluster.servers[&1], "PUT /bucket/a");
    put(server, "a", "old").await?;
    let wrong_hash = server.client.sign(line, &[], b"hello")?;
    has(
        &exchange(server, line, &wrong_hash, b"other").await?,
        "XAmzContentSHA256Mismatch",
    );

    let headers = [
        (UNSIGNED.0, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"),
        ("x-amz-decoded-content-length", "5"),
    ];
    let headers = server.client.sign(line, &headers, &[])?;
    let (time, mut body) = (&headers["x-amz-date"], String::new());
    let scope = format!("{time:.8}/us-east-1/s3/aws4_request");
    let mut signature = headers["authorization"]
        .rsplit('=')
        .next()
        .unwrap()
        .to_owned();
    for chunk in ["hello", ""] {
        let hashes = [sha256(b""), sha256(chunk.as_bytes())].join("\n");
        let text = format!("AWS4-HMAC-SHA256-PAYLOAD\n{time}\n{scope}\n{signature}\n{hashes}");
        signature = cluster.key.signature(&scope, &text);
        body += &format!(
            "{:x};chunk-signature={signature}\r\n{chunk}\r\n",
            chunk.len()
        );
    }
    let huge = format!("40000000;chunk-signature={signature}\r\n") + &"x".repeat(17 * MIB + 1);
    for (body, code) in [
        (body.replace("hello", "other"), "SignatureDoesNotMatch"),
        (body.replace("hello", "hello!"), "IncompleteBody"),
        (huge, "a signed chunk has at most 16 MiB"),
    ] {
        has(
            &exchange(server, line, &headers, body.as_bytes()).await?,
            code,
        );
    }
    assert_eq!(get(server, "a").await?, "old");
    has(
        &exchange(server, line, &headers, body.as_bytes()).await?,
        "200 OK",
    );
    assert_eq!(get(server, "a").await?, "hello");
    Ok(())
}

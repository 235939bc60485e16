//! Bodies with a signed hash, and `aws-chunked` ones.

use std::collections::BTreeMap;

use anyhow::Result;
use files::client::sha256;
use files::local::Cluster;

use crate::requests::exchange;
use crate::support::*;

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
    let lines = header_lines(&signed);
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
        ("6\r\nother".into(), "IncompleteBody"),
        ("5\r\nother\r\n0\r\n\r\n".into(), "BadDigest"),
    ] {
        refused(
            call(&server.client, "PUT /bucket/a", &headers("5"), wrong).await,
            why,
        );
    }
    assert_eq!(get(server, "a").await?, "hello");
    Ok(())
}

/// `s3s` keeps the type of this error private, so `explain` reads its text.
#[tokio::test]
async fn the_error_of_s3s_that_is_known_by_its_text_gets_its_code() -> Result<()> {
    let cluster = start(2, "").await?;
    let (server, line) = (&cluster.servers[&1], "PUT /bucket/a");
    let wrong_hash = server.client.sign(line, &[], b"hello")?;
    has(
        &exchange(server, line, &wrong_hash, b"other").await?,
        "XAmzContentSHA256Mismatch",
    );
    refused(get(server, "a").await, "NoSuchKey");
    Ok(())
}

/// The headers and the body of a put whose chunks and trailer are signed.
fn signed_chunks(cluster: &Cluster, chunks: &[&str]) -> Result<(BTreeMap<String, String>, String)> {
    let data = chunks.concat();
    let len = data.len().to_string();
    let headers = [
        (UNSIGNED.0, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"),
        ("x-amz-decoded-content-length", &len),
        ("x-amz-trailer", "x-amz-checksum-crc32"),
        // With this the server replaces the signature from which those of the chunks follow.
        ("expires", "0"),
    ];
    let headers = cluster.servers[&1]
        .client
        .sign("PUT /bucket/a", &headers, &[])?;
    let (time, mut body) = (&headers["x-amz-date"], String::new());
    let scope = format!("{time:.8}/us-east-1/s3/aws4_request");
    let mut last = headers["authorization"]
        .rsplit('=')
        .next()
        .unwrap()
        .to_owned();
    let mut sign = |kind: &str, hashes: String| {
        let text = format!("AWS4-HMAC-SHA256-{kind}\n{time}\n{scope}\n{last}\n{hashes}");
        last = cluster.key.signature(&scope, &text);
        last.clone()
    };
    for chunk in chunks.iter().chain(&[""]) {
        let signature = sign(
            "PAYLOAD",
            [sha256(b""), sha256(chunk.as_bytes())].join("\n"),
        );
        body += &format!(
            "{:x};chunk-signature={signature}\r\n{chunk}\r\n",
            chunk.len()
        );
    }
    let crc = crc32fast::hash(data.as_bytes()).to_be_bytes();
    let trailer = format!(
        "x-amz-checksum-crc32:{}\n",
        base64_simd::STANDARD.encode_to_string(crc)
    );
    let signature = sign("TRAILER", sha256(trailer.as_bytes()));
    body.truncate(body.len() - 2);
    body += &format!("{trailer}\r\nx-amz-trailer-signature:{signature}\r\n\r\n");
    Ok((headers, body))
}

#[tokio::test]
async fn a_signed_chunk_of_any_size_is_streamed_and_no_unsigned_byte_is_published() -> Result<()> {
    let cluster = start(2, "").await?;
    let (server, line) = (&cluster.servers[&1], "PUT /bucket/a");
    put(server, "a", "old").await?;
    let (headers, body) = signed_chunks(&cluster, &["hello", "world"])?;
    let lines: Vec<_> = body.split_inclusive("\r\n").collect();
    let pick = |order: &[usize]| order.iter().map(|it| lines[*it]).collect::<String>();
    for (wrong, code) in [
        (body.replace("world", "other"), "SignatureDoesNotMatch"),
        (body.replace("crc32:", "crc32:A"), "SignatureDoesNotMatch"),
        (pick(&[2, 3, 0, 1, 4, 5, 6]), "SignatureDoesNotMatch"),
        (pick(&[0, 1, 2, 3, 4, 5]), "SignatureDoesNotMatch"),
        (pick(&[0, 1]) + "5\r\nworld\r\n", "SignatureDoesNotMatch"),
        (pick(&[0, 1]) + "6\r\nworld", "IncompleteBody"),
        (pick(&[0, 1]), "IncompleteBody"),
        (body.replace("hello", "hello!"), "IncompleteBody"),
        (pick(&[0, 1, 2, 3, 4]), "BadDigest"),
    ] {
        has(
            &exchange(server, line, &headers, wrong.as_bytes()).await?,
            code,
        );
    }
    assert_eq!(get(server, "a").await?, "old");

    let large = "x".repeat(17 * MIB);
    let (headers, body) = signed_chunks(&cluster, &[&large, "end"])?;
    let stored = async || {
        holds(
            exchange(server, line, &headers, body.as_bytes())
                .await?
                .contains("200 OK"),
        )
    };
    cluster.until(stored).await?;
    assert!(get(server, "a").await? == large + "end");
    Ok(())
}

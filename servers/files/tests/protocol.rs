//! Requests that ordinary clients do not send, and mistakes that other S3 servers have made.

use anyhow::Result;
use files::client::{Client, Key, encode_path};

use crate::support::*;

/// <https://github.com/boto/boto3/issues/4435>
#[tokio::test]
async fn a_trailer_does_not_end_up_in_the_object_and_every_checksum_is_compared() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    let chunked = async |payload, len, trailer| {
        let headers = [
            ("x-amz-content-sha256", payload),
            ("content-encoding", "aws-chunked"),
            ("x-amz-decoded-content-length", len),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ];
        call(
            &server.client,
            "PUT /bucket/a",
            &headers,
            format!("5\r\nhello\r\n0\r\n{trailer}\r\n"),
        )
        .await
    };
    let (streaming, right) = (
        "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
        "x-amz-checksum-crc32:NhCmhg==\r\n",
    );
    refused(
        chunked(streaming, "5", "x-amz-checksum-crc32:AAAAAA==\r\n").await,
        "BadDigest",
    );
    refused(chunked(streaming, "5", "").await, "BadDigest");
    refused(chunked(streaming, "4", right).await, "IncompleteBody");
    refused(chunked(streaming, "6", right).await, "IncompleteBody");
    refused(chunked(UNSIGNED.1, "5", right).await, "InvalidRequest");
    // The check values of "123456789" in the catalogues of these algorithms.
    for header in [
        ("content-md5", "JfnnlDI7RTiF9RgfG2JNCw=="),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-checksum-crc32c", "4waSgw=="),
        ("x-amz-checksum-crc64nvme", "rosUhgp5mIg="),
        ("x-amz-checksum-sha1", "98O8HYCOBHMq32eZZczDTKeuNEE="),
        (
            "x-amz-checksum-sha256",
            "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=",
        ),
    ] {
        call(&server.client, "PUT /bucket/b", &[header], "123456789").await?;
        refused(
            call(&server.client, "PUT /bucket/a", &[header], "123456780").await,
            "BadDigest",
        );
        refused(
            call(
                &server.client,
                "POST /bucket?delete",
                &[header],
                "<Delete><Object><Key>b</Key></Object></Delete>",
            )
            .await,
            "BadDigest",
        );
    }
    refused(
        call(
            &server.client,
            "PUT /bucket/a",
            &[(UNSIGNED.0, &"0".repeat(64))],
            "x",
        )
        .await,
        "XAmzContentSHA256Mismatch",
    );
    refused(get(server, "a").await, "NoSuchKey");
    chunked(streaming, "5", right).await?;
    let read = response(begin(server, "GET /bucket/a", 0, "").await?).await;
    assert!(
        read.ends_with("\r\n\r\nhello") && !read.contains("aws-chunked"),
        "{read}"
    );
    Ok(())
}

/// <https://github.com/seaweedfs/seaweedfs/issues/11382>
#[tokio::test]
async fn aborting_a_completed_upload_keeps_the_object() -> Result<()> {
    let cluster = start(3, "--shift-time 2s").await?;
    let client = &cluster.servers[&1].client;
    let id = texts(
        &call(client, "POST /bucket/a?uploads", &[], "").await?,
        "UploadId",
    )
    .remove(0);
    let target = format!("/bucket/a?uploadId={id}");
    call(
        client,
        &format!("PUT {target}&partNumber=1"),
        &[],
        "left out",
    )
    .await?;
    call(client, &format!("PUT {target}&partNumber=9"), &[], "hello").await?;
    let list = "<CompleteMultipartUpload><Part><PartNumber>9</PartNumber>\
        <ETag>5d41402abc4b2a76b9719d911017c592</ETag></Part></CompleteMultipartUpload>";
    let unchecked = list.replace("</ETag>", "</ETag><ChecksumSHA512>AAAA</ChecksumSHA512>");
    refused(
        call(client, &format!("POST {target}"), &[], unchecked).await,
        "NotImplemented",
    );
    let complete = async || call(client, &format!("POST {target}"), &[], list).await;
    assert_eq!(complete().await?, complete().await?);
    refused(
        call(client, &format!("DELETE {target}"), &[], "").await,
        "NoSuchUpload",
    );
    cluster.run("purge").await?;
    await_files(&cluster, 3).await?;
    assert_eq!(get(&cluster.servers[&2], "a").await?, "hello");
    Ok(())
}

/// <https://github.com/pithings/mountx/issues/19>
#[tokio::test]
async fn of_many_conditional_creates_one_wins() -> Result<()> {
    let cluster = start(4, "").await?;
    let attempts = (0..20).map(|it| {
        call(
            &cluster.servers[&(it % 4 + 1)].client,
            "PUT /bucket/lock",
            &[("if-none-match", "*")],
            it.to_string(),
        )
    });
    let results = futures::future::join_all(attempts).await;
    let owner = get(&cluster.servers[&4], "lock").await?;
    for (number, result) in results.into_iter().enumerate() {
        match owner == number.to_string() {
            true => drop(result?),
            false => refused(result, "PreconditionFailed"),
        }
    }
    Ok(())
}

#[tokio::test]
async fn what_is_not_implemented_is_refused_and_changes_nothing() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "a", "kept").await?;
    for header in [
        ("x-amz-acl", "public-read"),
        ("x-amz-server-side-encryption", "AES256"),
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-grant-read", "id=1"),
        ("x-amz-if-match-size", "4"),
        ("x-amz-rename-source", "bucket/b"),
        ("x-amz-expected-bucket-owner", "123456789012"),
        ("x-amz-website-redirect-location", "/b"),
        ("x-amz-next-years-encryption", "on"),
        ("x-amz-storage-class", "GLACIER"),
        ("x-amz-checksum-sha512", "AAAA"),
        ("content-range", "bytes 0-2/4"),
    ] {
        refused(
            call(&server.client, "PUT /bucket/a", &[header], "new").await,
            "NotImplemented",
        );
    }
    for line in [
        "PUT /bucket/a?renameObject",
        "PUT /bucket/a?X-Amz-Server-Side-Encryption=AES256",
        "PUT /bucket/a?partNumber=1",
        "DELETE /bucket/a?versionId=7",
        "DELETE /bucket/a?cors",
        "PUT /bucket?policy",
        "GET /bucket?lifecycle",
    ] {
        refused(call(&server.client, line, &[], "").await, "NotImplemented");
    }
    refused(
        call(
            &server.client,
            "POST /bucket",
            &[("content-type", "Multipart/Form-Data; boundary=b")],
            "",
        )
        .await,
        "NotImplemented",
    );
    let cdata = "<Delete><Object><Key>a<![CDATA[&b]]></Key></Object></Delete>";
    refused(
        call(&server.client, "POST /bucket?delete", &[], cdata).await,
        "NotImplemented",
    );
    let append = [
        ("x-amz-write-offset-bytes", "4"),
        ("cache-control", "no-store"),
    ];
    refused(
        call(&server.client, "PUT /bucket/a", &append, "x").await,
        "an append cannot change",
    );
    assert_eq!(get(server, "a").await?, "kept");
    Ok(())
}

#[tokio::test]
async fn a_key_is_data_and_stays_text() -> Result<()> {
    let cluster = start(2, "").await?;
    let (server, longest) = (&cluster.servers[&1], "k".repeat(1024));
    let keys = [
        "../../identity",
        "/a",
        "</Key>&\"",
        "a",
        "a +%2F?#",
        "a/",
        "a//b",
        "a/b",
        &longest,
        "ü",
    ];
    for key in keys {
        put(server, &encode_path(key), key.to_owned()).await?;
    }
    for key in keys {
        assert_eq!(get(server, &encode_path(key)).await?, key);
    }
    assert_eq!(texts(&get(server, "").await?, "Key"), keys);
    refused(put(server, &format!("{longest}k"), "").await, "KeyTooLong");
    for _ in 0..2 {
        put(server, "z%0D%0A%1B", "").await?;
    }
    let listed = get(server, "?prefix=z").await?;
    assert_eq!(texts(&listed, "Key"), ["z\r\n\x1b"]);
    has(str::from_utf8(&listed)?, "<Key>z&#xD;&#xA;&#x1B;</Key>");
    // Every kind of listing has such a key, and a key cannot pass for a character reference.
    put(server, "y%01%EF%BF%BF%23x41%3B", "").await?;
    call(&server.client, "POST /bucket/y%01?uploads", &[], "").await?;
    for (query, expected) in [
        ("prefix=y", "<Key>y&#x1;&#xFFFF;#x41;</Key>"),
        ("list-type=2&prefix=y%01", "<Prefix>y&#x1;</Prefix>"),
        ("versions&delimiter=%01", "<Prefix>y&#x1;</Prefix>"),
        ("uploads", "<Key>y&#x1;</Key>"),
    ] {
        let listed = get(server, &format!("?{query}")).await?;
        has(str::from_utf8(&listed)?, expected);
    }
    assert!(
        cluster
            .run("trash bucket z")
            .await?
            .contains(r#""z\r\n\u{1b}""#)
    );
    refused(
        get(server, "a?response-content-type=a%0D%0Ab").await,
        "Invalid",
    );
    Ok(())
}

#[tokio::test]
async fn a_request_needs_a_signature_and_the_right_also_to_the_source_of_a_copy() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&2];
    put(server, "secret", "text").await?;
    for line in ["GET /bucket/secret", "GET /", "POST /"] {
        assert!(
            response(send(server.listen, &format!("{line} HTTP/1.0\r\n\r\n")).await?)
                .await
                .contains("AccessDenied")
        );
    }
    let unsigned = begin(
        server,
        "PUT /bucket/b",
        0,
        "x-amz-copy-source: bucket/secret\r\n",
    )
    .await?;
    assert!(response(unsigned).await.contains("not signed"));

    let exports = cluster.run("key add --write own-* --read shared").await?;
    let values: Vec<_> = exports
        .lines()
        .map(|it| it.split_once('=').unwrap().1)
        .collect();
    let client = |secret: &str| {
        Client::new(
            &format!("http://{}", server.listen),
            Key {
                id: values[0].into(),
                secret: secret.into(),
            },
            None,
        )
    };
    refused(
        call(&client("wrong")?, "GET /", &[], "").await,
        "SignatureDoesNotMatch",
    );
    let client = client(values[1])?;
    call(&server.client, "PUT /shared", &[], "").await?;
    call(&client, "PUT /own-1", &[], "").await?;
    call(&client, "GET /shared", &[], "").await?;
    assert_eq!(
        texts(&call(&client, "GET /", &[], "").await?, "Name"),
        ["own-1", "shared"]
    );
    for line in [
        "GET /bucket/secret",
        "PUT /shared/a",
        "DELETE /shared",
        "PUT /other",
        "POST /",
    ] {
        refused(call(&client, line, &[], "").await, "AccessDenied");
    }
    for line in ["PUT /own-1/a", "PUT /own-1/a?partNumber=1&uploadId=1"] {
        refused(
            call(&client, line, &[("x-amz-copy-source", "bucket/secret")], "").await,
            "AccessDenied",
        );
    }
    refused(
        cluster.run(&format!("key remove {}", cluster.key.id)).await,
        "last key",
    );
    cluster.run(&format!("key remove {}", values[0])).await?;
    refused(
        cluster
            .until(async || {
                let result = call(&client, "GET /", &[], "").await;
                holds(result.is_err()).map(|()| result)
            })
            .await?,
        "InvalidAccessKeyId",
    );
    Ok(())
}

#[tokio::test]
async fn the_name_of_the_algorithm_cannot_pose_as_the_list_of_signed_headers() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "secret", "text").await?;
    let signed = server.client.sign("PUT /bucket/b", &[UNSIGNED], &[])?;
    let head = header_lines(&signed).replace(
        "AWS4-HMAC-SHA256",
        "AWS4-SignedHeaders=x-amz-date;x-amz-copy-source,",
    );
    let more = "x-amz-copy-source: bucket/secret\r\nconnection: close\r\n\r\n";
    let request = format!("PUT /bucket/b HTTP/1.1\r\n{head}{more}");
    let answer = response(send(server.listen, &request).await?).await;
    has(&answer, "other than AWS4-HMAC-SHA256");
    refused(get(server, "b").await, "NoSuchKey");
    Ok(())
}

#[tokio::test]
async fn a_header_that_is_not_utf_8_is_refused_and_not_replaced() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    let signed = server.client.sign("PUT /bucket/b", &[UNSIGNED], &[])?;
    let head = format!("PUT /bucket/b HTTP/1.0\r\n{}", header_lines(&signed));
    let mut stream = send(server.listen, &head).await?;
    let rest = b"content-length: 0\r\ncontent-disposition: caf\xe9\r\n\r\n";
    tokio::io::AsyncWriteExt::write_all(&mut stream, rest).await?;
    assert!(response(stream).await.contains("400 Bad"));
    Ok(())
}

#[tokio::test]
async fn a_copy_onto_itself_does_not_undo_a_concurrent_put() -> Result<()> {
    let cluster = start(2, "").await?;
    let server = &cluster.servers[&1];
    put(server, "a", random(24 * MIB)).await?;
    let headers = [
        ("x-amz-copy-source", "bucket/a"),
        ("x-amz-checksum-algorithm", "CRC32"),
    ];
    tokio::join!(
        server.client.call("PUT /bucket/a", &headers, ""),
        put(server, "a", "new")
    )
    .1?;
    assert!(get(server, "a").await? == "new");
    Ok(())
}

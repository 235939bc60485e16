"""The AWS CLI 2 and a current rclone, over TLS. clients.rs starts it, in a scratch folder."""

import os
import ssl
import subprocess
import unittest
from pathlib import Path
from urllib.request import urlopen

import boto3

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
# More than the largest chunk that the server would hold in memory, and three parts for the CLI.
LARGE = os.urandom(18 << 20)
Path("large").write_bytes(LARGE)
s3 = boto3.client("s3", endpoint_url=ENDPOINT, verify="s3.pem")


def aws(line):
    command = [os.environ["FILES_AWS"], "--endpoint-url", ENDPOINT, "--ca-bundle", "s3.pem"]
    return subprocess.check_output(command + line.split(), text=True).strip()


class AwsCli(unittest.TestCase):
    def test_a_copy_in_parts_keeps_bytes_metadata_and_tags(self):
        aws("s3 cp large s3://bucket/large --metadata a=b")
        aws("s3api put-object-tagging --bucket bucket --key large --tagging TagSet=[{Key=team,Value=red}]")
        aws("s3 cp s3://bucket/large s3://bucket/copy")
        head = s3.head_object(Bucket="bucket", Key="copy")
        assert head["ETag"].endswith('-3"') and head["Metadata"] == {"a": "b"}, head
        assert aws("s3api get-object-tagging --bucket bucket --key copy --output text") == "TAGSET\tteam\tred"
        aws("s3 mv s3://bucket/copy copy")
        assert Path("copy").read_bytes() == LARGE
        assert s3.list_objects_v2(Bucket="bucket", Prefix="copy")["KeyCount"] == 0

    def test_sync_and_a_presigned_url(self):
        Path("tree").mkdir()
        Path("tree/empty").touch()
        Path("tree/a+&=.txt").write_bytes(b"text")
        s3.put_object(Bucket="bucket", Key="tree/gone", Body=b"x")
        aws("s3 sync --delete tree s3://bucket/tree")
        found = s3.list_objects_v2(Bucket="bucket", Prefix="tree/")["Contents"]
        assert [it["Key"] for it in found] == ["tree/a+&=.txt", "tree/empty"]
        url = aws("s3 presign s3://bucket/tree/a+&=.txt")
        with urlopen(url, context=ssl.create_default_context(cafile="s3.pem")) as response:
            assert response.read() == b"text"


def rclone(line):
    flags = "-q --retries=1 --ca-cert s3.pem --s3-provider Other --s3-env-auth --s3-use-data-integrity-protections=true"
    subprocess.check_call([os.environ["FILES_RCLONE"], "--s3-endpoint", ENDPOINT, *flags.split(), *line.split()])


class Rclone(unittest.TestCase):
    def test_the_go_sdk_sends_a_whole_file_as_one_chunk_with_a_checksum(self):
        rclone("copyto large :s3:bucket/whole")
        assert "ChecksumCRC32" in s3.head_object(Bucket="bucket", Key="whole", ChecksumMode="ENABLED")
        rclone("copyto large :s3:bucket/parts --s3-upload-cutoff 6M")
        for key in ["whole", "parts"]:
            rclone(f"copyto :s3:bucket/{key} {key}")
            assert Path(key).read_bytes() == LARGE


unittest.main()

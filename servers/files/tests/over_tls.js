// The JavaScript SDK with its default settings, and Chromium, over TLS. clients.rs starts it, in a
// scratch folder.

const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { X509Certificate, createHash, randomBytes } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const { test } = require("node:test");
const { promisify } = require("node:util");
const { GetObjectCommand, PutObjectCommand, S3 } = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const endpoint = process.env.AWS_ENDPOINT_URL;
const s3 = new S3({ endpoint });
const at = (Key, Bucket = "bucket") => ({ Bucket, Key });
const read = async (object) => Buffer.from(await (await s3.getObject(object)).Body.transformToByteArray());

test("streams, uploads in parts, lists and deletes", async () => {
  const bytes = randomBytes(11 << 20);
  fs.writeFileSync("stream", bytes);
  await s3.putObject({ ...at("js/whole ü"), Body: fs.createReadStream("stream") });
  const params = { ...at("js/parts"), Body: fs.createReadStream("stream"), Tagging: "team=red" };
  assert.match((await new Upload({ client: s3, params }).done()).ETag, /-3"$/);
  assert.deepEqual((await s3.getObjectTagging(at("js/parts"))).TagSet, [{ Key: "team", Value: "red" }]);

  const list = () => s3.listObjectsV2({ Bucket: "bucket", Prefix: "js/" });
  const Objects = (await list()).Contents.map(({ Key }) => ({ Key }));
  assert.deepEqual(Objects, [{ Key: "js/parts" }, { Key: "js/whole ü" }]);
  for (const { Key } of Objects) assert(bytes.equals(await read(at(Key))), Key);
  await s3.deleteObjects({ Bucket: "bucket", Delete: { Objects } });
  assert.equal((await list()).KeyCount, 0);
});

// Runs in the browser.
async function visit(urls) {
  const put = (url) => fetch(url, { method: "PUT", body: new File(["a photo"], "a.png", { type: "image/png" }) });
  const etag = (await put(urls.put)).headers.get("etag");
  const text = await (await fetch(urls.get)).text();
  const withoutRule = await put(urls.withoutRule).catch((error) => error.name);
  return { etag, text, withoutRule };
}

// The title that a page has in the end. The browser trusts the server's key, and finds no other host.
async function titleOf(url) {
  const key = new X509Certificate(fs.readFileSync("s3.pem")).publicKey.export({ type: "spki", format: "der" });
  const [browser, ...flags] = process.env.FILES_BROWSER.split(" ");
  flags.push(
    "--user-data-dir=profile",
    `--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`,
    `--host-resolver-rules=MAP *.s3.files.test ${new URL(endpoint).hostname}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
  );
  // The timeout only guards against a hang.
  const { stdout } = await promisify(execFile)(browser, [...flags, url], { timeout: 180_000 });
  return /<title>(.*)<\/title>/.exec(stdout)?.[1];
}

test("a page of another origin uploads to a presigned URL, if a CORS rule allows it", async (context) => {
  await s3.createBucket({ Bucket: "photos" });
  // With a name in the endpoint, the SDK puts the bucket in the host name.
  const signer = new S3({ endpoint: `https://s3.files.test:${new URL(endpoint).port}` });
  const photo = at("a.png", "photos");
  const urls = {
    put: await getSignedUrl(signer, new PutObjectCommand({ ...photo, Metadata: { by: "page" }, Tagging: "a=b" })),
    get: await getSignedUrl(signer, new GetObjectCommand(photo)),
    withoutRule: await getSignedUrl(signer, new PutObjectCommand(at("a.png"))),
  };
  assert.equal(new URL(urls.put).hostname, "photos.s3.files.test");
  const script = `(${visit})(${JSON.stringify(urls)}).catch(String).then((it) => document.title = JSON.stringify(it))`;
  const site = http.createServer((_, response) => response.end(`<!doctype html><script>${script}</script>`));
  context.after(() => site.close());
  await once(site.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${site.address().port}`;
  const rule = { AllowedOrigins: [origin], AllowedMethods: ["GET", "PUT"], AllowedHeaders: ["*"], ExposeHeaders: ["ETag"] };
  await s3.putBucketCors({ Bucket: "photos", CORSConfiguration: { CORSRules: [rule] } });

  const etag = `"${createHash("md5").update("a photo").digest("hex")}"`;
  assert.equal(await titleOf(origin), JSON.stringify({ etag, text: "a photo", withoutRule: "TypeError" }));
  const { ContentType, Metadata } = await s3.headObject(photo);
  assert.deepEqual([ContentType, Metadata], ["image/png", { by: "page" }]);
  assert.deepEqual((await s3.getObjectTagging(photo)).TagSet, [{ Key: "a", Value: "b" }]);
  await assert.rejects(s3.headObject(at("a.png")), { name: "NotFound" });
});

// Uses the AWS SDK for JavaScript as a web application does. clients.py runs it, with a bucket as the argument.
const assert = require("node:assert/strict");
const { randomBytes } = require("node:crypto");
const { Readable } = require("node:stream");
const { S3, GetObjectCommand, PutObjectCommand } = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

async function main(Bucket) {
  const credentials = { accessKeyId: process.env.ACCESS_KEY, secretAccessKey: process.env.SECRET_KEY };
  const client = new S3({ endpoint: process.env.ENDPOINT, region: "us-east-1", forcePathStyle: true, credentials });
  const object = { Bucket, Key: "Délibération n° 7 + annexe.pdf" };

  const put = new PutObjectCommand({ ...object, Metadata: { dossier: "42" }, Tagging: "a=b", ServerSideEncryption: "AES256" });
  const headers = { "x-amz-server-side-encryption": "AES256" };
  const stored = await fetch(await getSignedUrl(client, put), { method: "PUT", body: "bytes", headers });
  assert.equal(stored.status, 200, await stored.text());
  const head = await client.headObject(object);
  assert.deepEqual([head.Metadata, head.ServerSideEncryption], [{ dossier: "42" }, "AES256"]);
  assert.deepEqual((await client.getObjectTagging(object)).TagSet, [{ Key: "a", Value: "b" }]);

  const get = new GetObjectCommand({ ...object, ResponseContentDisposition: 'attachment; filename="Délibération.pdf"' });
  assert.equal(await (await fetch(await getSignedUrl(client, get))).text(), "bytes");

  const data = randomBytes(11 << 20);
  for (const upload of [
    () => client.putObject({ ...object, Body: Readable.from([data]), ContentLength: data.length }),
    () => new Upload({ client, params: { ...object, Body: Readable.from([data]) } }).done(),
  ]) {
    await upload();
    assert.ok(data.equals(await (await client.getObject(object)).Body.transformToByteArray()));
    await client.deleteObjects({ Bucket, Delete: { Objects: [{ Key: object.Key }] } });
  }
  assert.equal((await client.listObjectsV2({ Bucket })).KeyCount, 0);
}

main(process.argv[2]);

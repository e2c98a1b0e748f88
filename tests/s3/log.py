"""The log of a gateway and the cluster say who did what."""

import json

from gateway import FORM, Case, client, connect, eventually, exchange, form_body, form_fields, head, new_tenant, operator, presign, send, signed
from servers import Gateway


class Log(Case):
    def test_each_request_names_its_sender_and_its_objects(self):
        tenant, key = new_tenant()
        gateway = Gateway(self, 'trusted_proxies = ["127.0.0.1"]')
        own = {"endpoint": gateway.endpoint, "key": key}
        s3, path = client(**own), f"/{self.bucket}"

        def logged(*parts):
            found = lambda: [line for line in gateway.log.read_text().splitlines() if all(part in line for part in parts)]
            return eventually(f"the log has {parts}", found)

        def signed_line(operation, *parts):
            return logged(f'tenant="{tenant}" access_key="{key[0]}" operation="{operation}" bucket="{self.bucket}"', *parts)

        self.assert_status(send("PUT", path, {"X-Forwarded-For": "192.0.2.66, 192.0.2.7"}, **own), 200)
        signed_line("CreateBucket", "client=192.0.2.7 proxy=127.0.0.1")
        last_use = lambda: "192.0.2.7" in operator("--tenant", tenant, "--json", "s3", "key", "ls")
        eventually("the cluster knows the use of the key", last_use)

        s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        version = s3.put_object(Bucket=self.bucket, Key='é"\nforged', Body=b"bytes")["VersionId"]
        signed_line("PutObject", rf'key="é\"\nforged" version_id="{version}"', "client=127.0.0.1 tenant")
        s3.copy_object(Bucket=self.bucket, Key="copy", CopySource={"Bucket": self.bucket, "Key": 'é"\nforged', "VersionId": version})
        signed_line("CopyObject", 'key="copy"', rf'source_key="é\"\nforged" source_version_id="{version}"')
        url = presign("GET", f"{path}/copy", **own)
        self.assert_status(exchange("GET", url, endpoint=gateway.endpoint), 200)
        signed_line("GetObject", 'key="copy"')
        fields = form_fields(self.bucket, {"key": "form"}, key=key)
        self.assert_status(exchange("POST", path, FORM, form_body(fields, b"bytes"), endpoint=gateway.endpoint), 204)
        signed_line("PostObject", 'key="form"')

        names = [f"{number:0100}" for number in range(250)]
        s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [*({"Key": name} for name in names), {"Key": "k", "VersionId": "wrong"}]})
        signed_line("DeleteObjects", 'refused_keys=["k" version "wrong"]')
        lists = [line.split(" keys=")[1] for line in signed_line("DeleteObjects", " keys=")]
        self.assertEqual([name for text in lists for name in json.JSONDecoder().raw_decode(text)[0]], names)

        self.assert_status(send("DELETE", f"{path}/copy", endpoint=gateway.endpoint, key=(key[0], "wrong")), 403)
        logged(f'client=127.0.0.1 unverified_key="{key[0]}" operation="DeleteObject"', 'error="SignatureDoesNotMatch"')
        self.assert_status(send("GET", path, endpoint=gateway.endpoint, key=key[::-1]), 403)
        logged('error="InvalidAccessKeyId"')

        with connect(gateway.endpoint) as connection:
            headers = {**signed("PUT", f"{path}/left", body=b"bytes", **own), "Content-Length": 5, "Expect": "100-continue"}
            connection.sendall(head("PUT", f"{path}/left", headers, gateway.endpoint))
            self.assertIn(b" 100 ", connection.recv(100))
        signed_line("PutObject", 'key="left"')

        text = gateway.log.read_text()
        for secret in [key[1], url.split("Signature=")[1], fields["x-amz-signature"], "\nforged"]:
            self.assertNotIn(secret, text)

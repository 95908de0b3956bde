import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll } from "vitest";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";

/** A self-signed certificate that serves as the CA, the server's and the client's certificate. */
export interface Certificate {
  readonly key: string;
  readonly cert: string;
  /** Path of a file with both the certificate and the key. */
  readonly path: string;
}

export const certificateName = "origin.test";

/** Creates a certificate that is deleted after the tests of the calling file. */
export function createCertificate(): Certificate {
  const directory = createTempDir("certificate");
  afterAll(() => removeTempDir(directory));
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${certificateName} -keyout key -out cert`;
  execFileSync("openssl", args.split(" "), { cwd: directory, stdio: "pipe" });
  const read = (name: string) => readFileSync(join(directory, name), "utf8");
  const certificate = { key: read("key"), cert: read("cert"), path: join(directory, "both.pem") };
  writeFileSync(certificate.path, certificate.cert + certificate.key);
  return certificate;
}

import { chmodSync, mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { connect } from "node:tls";
import { run } from "../support/engine.ts";

/** Writes a self-signed certificate and its key to one file, which HAProxy's user can read. */
export async function writeCertificate(file: string, commonName: string): Promise<void> {
  mkdirSync(dirname(file), { recursive: true });
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", file];
  await run("openssl", ["req", "-x509", ...key, "-subj", `/CN=${commonName}`, "-out", file]);
  chmodSync(file, 0o644);
}

/** Returns the common name of the certificate that a server presents. */
export function readCommonName(host: string, port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port, rejectUnauthorized: false }, () => {
      resolve(String(socket.getPeerCertificate().subject.CN));
      socket.end();
    }).on("error", reject);
  });
}

import { spawnSync } from "node:child_process";
import { type Certificate, certificateName } from "./certificate.ts";
import type { Server } from "./compare.ts";
import { agentCheckPort, originPort } from "./origins.ts";

export interface KeywordContext {
  readonly certificate: Certificate;
  readonly neighbour: Server;
  /** Name of the server, for the keywords whose value must be unique. */
  readonly name: string;
}

/**
 * HAProxy's server keywords in groups that can be used together. A pairwise matrix over single
 * keywords would have about 2,000 rows.
 */
export const keywordGroups = {
  none: () => [],
  checks: () => [
    ...["check", "inter 900ms", "fastinter 800ms", "downinter 700ms", "rise 1", "fall 9"],
    ...["observe layer4", "error-limit 20", "on-error fastinter", "init-state up"],
    ...["on-marked-down shutdown-sessions", "on-marked-up shutdown-backup-sessions"],
    ...[
      "check-pool-conn-name checks",
      "no-check-reuse-pool",
      "no-check-ssl",
      "no-check-send-proxy",
    ],
  ],
  "checks on another address": ({ neighbour }) => [
    ...["check", "inter 900ms", "fall 9", `addr ${neighbour.ip}`, `port ${originPort}`],
    ...["check-ssl", "verify none", `check-sni ${certificateName}`, "check-alpn http/1.1"],
  ],
  agent: ({ neighbour }) => [
    ...["agent-check", `agent-addr ${neighbour.ip}`, `agent-port ${agentCheckPort}`],
    ...["agent-inter 900ms", "agent-send hello", "no-check", "enabled"],
  ],
  limits: () => [
    ...["maxconn 20", "minconn 20", "maxqueue 30", "strict-maxconn", "slowstart 1ms", "tcp-ut 20s"],
    ...["pool-low-conn 2", "pool-max-conn 9", "pool-purge-delay 3s", "pool-conn-name src"],
    ...["source 127.219.0.1", "no-agent-check", "no-backup", "no-ssl", "no-tfo", "stick"],
  ],
  "TLS 1.3": ({ certificate }) => [
    ...["ssl", "verify required", `ca-file ${certificate.path}`, `crt ${certificate.path}`],
    ...[`verifyhost ${certificateName}`, `sni str(${certificateName})`, "alpn http/1.1"],
    ...["force-tlsv13", "ciphersuites TLS_CHACHA20_POLY1305_SHA256", "curves P-256", "allow-0rtt"],
    ...["sigalgs ECDSA+SHA256", "client-sigalgs ECDSA+SHA256", "no-ssl-reuse", "no-tls-tickets"],
  ],
  "TLS 1.2 and PROXY": () => [
    ...["ssl", "verify none", "ssl-min-ver TLSv1.2", "ssl-max-ver TLSv1.2", "npn http/1.1"],
    ...["ciphers ECDHE-ECDSA-AES128-GCM-SHA256", "ssl-reuse", "tls-tickets", "send-proxy-v2"],
    ...["send-proxy-v2-ssl", "send-proxy-v2-ssl-cn", "proxy-v2-options crc32c"],
  ],
  PROXY: () => [
    ...["no-send-proxy", "no-send-proxy-v2", "no-send-proxy-v2-ssl", "no-send-proxy-v2-ssl-cn"],
    ...["send-proxy", "check", "check-send-proxy", "inter 900ms", "fall 9"],
  ],
  "HTTP/2": () => ["proto h2", "check-proto h2", "ws h2", "max-reuse 50", "idle-ping 30s"],
  resolvers: () => [
    ...["resolvers dns", "resolve-prefer ipv4", "resolve-net 127.0.0.0/8"],
    ...["resolve-opts allow-dup-ip", "init-addr libc,none", "hash-key addr-port"],
  ],
  tracking: () => ["track tracked/neighbour", "non-stick"],
  backup: () => ["backup"],
  redirect: () => ["redir http://static.test"],
  // gossipd does not copy these to members that join later.
  identifiers: ({ name }) =>
    ["web1", "web2"].includes(name) ? [`id 7${name.at(-1)}`, `guid ${name}`] : [],
} satisfies Record<string, (context: KeywordContext) => string[]>;

/** The keywords that are in no group, by reason. */
export const untestedKeywords = {
  "covered by another dimension of the matrix": ["cookie", "weight"],
  "gossipd sets the admin state itself": ["disabled"],
  "requires a SOCKS proxy, special privileges or a kernel setting": [
    ...["socks4", "check-via-socks4", "namespace", "usesrc", "tfo"],
  ],
  "applies to log servers or peers only": ["log-proto", "log-bufsize", "shard"],
  "superseded by ssl-min-ver and ssl-max-ver": [
    ...["force-sslv3", "force-tlsv10", "force-tlsv11", "force-tlsv12"],
    ...["no-sslv3", "no-tlsv10", "no-tlsv11", "no-tlsv12", "no-tlsv13"],
  ],
  "not observable by these clients": ["crl-file", "check-reuse-pool", "set-proxy-v2-tlv-fmt"],
};

/** Asks the installed HAProxy which server keywords it supports. */
export function listServerKeywords(): ReadonlySet<string> {
  // The exit status is not 0, because the empty config has no listener.
  const { stdout: listing } = spawnSync("haproxy", ["-dKcfg", "-q", "-c", "-f", "/dev/null"], {
    encoding: "utf8",
    env: { PATH: `${process.env.PATH}:/usr/sbin` },
  });
  return new Set(
    Array.from(listing.matchAll(/^\s+server <name> <addr> (\S+)/gm), ([, word]) => word),
  );
}

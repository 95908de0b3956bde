import { createServer as createHttp } from "node:http";
import { createServer as createTcp } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { parseCheckTransport } from "../../../../../src/proxies/haproxy/blocks/check-transport.ts";
import {
  connectOnlyTransport,
  type HealthCheckTransport,
  plainTcpTransport,
  runHealthCheck,
} from "../../../../../src/rotation/health-check.ts";

const tls = (name?: string): HealthCheckTransport => ({ ...plainTcpTransport, tls: { name } });

test.for([
  { options: "check inter 1s", manner: plainTcpTransport },
  { options: "ssl verify none check", manner: tls() },
  { options: "ssl no-ssl", manner: plainTcpTransport },
  { options: "ssl verify required ca-file x sni str(web.example)", manner: tls("web.example") },
  { options: "ssl sni req.hdr(host) check-sni other.example", manner: tls("other.example") },
  { options: "send-proxy", manner: { ...plainTcpTransport, proxyHeader: 1 } },
  { options: "ssl send-proxy-v2-ssl-cn", manner: { tls: { name: undefined }, proxyHeader: 2 } },
  { options: "send-proxy-v2 no-send-proxy-v2", manner: plainTcpTransport },
] as const)(
  "derives the check transport from the HAProxy options $options",
  ({ options, manner }) => {
    expect(parseCheckTransport(options)).toEqual(manner);
  },
);

describe("runHealthCheck", () => {
  test("uses a TCP check for a non-HTTP service, unless a probe path is configured", async () => {
    const listener = createTcp((socket) => socket.once("data", () => socket.destroy()));
    await new Promise<void>((resolve) => {
      listener.listen(0, "127.0.0.1", resolve);
    });
    onTestFinished(() => void listener.close());
    const { port } = listener.address() as { port: number };
    const target = (path: string) => ({
      ip: "127.0.0.1",
      port,
      probe: { path, timeout: 2_000, tries: 1 },
    });
    expect(await runHealthCheck(target("/"))).toBeUndefined();
    expect(await runHealthCheck(target("/"), connectOnlyTransport)).toBe("");
    expect(await runHealthCheck(target("/health"), connectOnlyTransport)).toBeUndefined();
  });

  test.for([
    { proxyHeader: 1, header: "PROXY UNKNOWN\r\n" },
    { proxyHeader: 2, header: "\r\n\r\n\0\r\nQUIT\n \0\0\0" },
  ] as const)(
    "sends a PROXY protocol v$proxyHeader header without a client address",
    async (testCase) => {
      const web = createHttp((_, response) => response.end());
      const listener = createTcp((socket) => {
        socket.once("readable", () => {
          if (socket.read(testCase.header.length)?.toString("latin1") !== testCase.header)
            socket.destroy();
          else web.emit("connection", socket);
        });
      });
      await new Promise<void>((resolve) => {
        listener.listen(0, "127.0.0.1", resolve);
      });
      onTestFinished(() => void listener.close());
      const { port } = listener.address() as { port: number };
      const target = { ip: "127.0.0.1", port, probe: { path: "/", timeout: 2_000, tries: 1 } };
      expect(
        await runHealthCheck(target, { ...plainTcpTransport, proxyHeader: testCase.proxyHeader }),
      ).toBeDefined();
      expect(await runHealthCheck(target)).toBeUndefined();
    },
  );
});

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { waitForConfigGeneration } from "../../../../src/proxies/nginx/reload.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";

const [older, newer] = ["0123456789ab", "ba9876543210"];

/** Starts an HTTP server that returns `responses` in order and then repeats the last one. */
async function startGenerationServer(
  responses: readonly string[],
): Promise<{ url: string; requestCount(): number }> {
  let requests = 0;
  const server = createServer((_, response) => {
    response.setHeader("connection", "close");
    response.end(responses[Math.min(requests, responses.length - 1)]);
    requests += 1;
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return { url: `http://127.0.0.1:${port}/generation`, requestCount: () => requests };
}

const text = `return 200 "${newer}\\n";`;

test("confirms that nginx loaded the new config after five consecutive responses with its generation ID", async () => {
  const { url, requestCount } = await startGenerationServer([
    older,
    newer,
    newer,
    newer,
    newer,
    older,
    `${newer}\n`,
  ]);
  await waitForConfigGeneration(url, text, 20_000);
  expect(requestCount()).toBe(6 + 5);
});

test.for([
  [older, `did not return the new config generation (last result: "${older}")`],
  ["", 'did not return the new config generation (last result: "")'],
  ["x".repeat(100_000), 'did not return the new config generation (last result: "xxxx'],
])(
  "rejects an nginx response that does not match the config file's generation ID: %s",
  async ([body, message]) => {
    const { url } = await startGenerationServer([body as string]);
    await expect(waitForConfigGeneration(url, text, 50)).rejects.toThrow(`${url} ${message}`);
  },
);

test("reports the connection error when nothing listens", async () => {
  const refused = waitForConfigGeneration("http://127.0.0.1:1/", text, 50);
  await expect(refused).rejects.toThrow(
    "http://127.0.0.1:1/ did not return the new config generation (last result: connect ECONNREFUSED",
  );
});

test("refuses a pool named generation if the generation URL needs that block", () => {
  const pools = [{ members: "role=generation" }];
  const balancers = [{ config: "/nginx.conf", generation: "http://127.0.0.1/", pools }];
  expect(() => decodeLbConfig({ balancers }, "lb.json")).toThrow('"generation" is reserved');
});

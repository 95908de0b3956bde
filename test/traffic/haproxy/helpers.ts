import { expect, onTestFinished } from "vitest";
import { freshNet } from "../../support/harness/loopback.ts";
import { startLoad } from "../harness/start-load.ts";
import { Haproxy, type HaproxyOptions } from "../support/haproxy.ts";
import type { LoadGenerator } from "../support/load-client.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { WebProcess } from "../support/web-process.ts";
import type { TestMember } from "./driver-harness.ts";

/** A loopback subnet reserved for the importing test file. */
export const net = freshNet();

/** Starts a web server that is killed when the test finishes. */
export async function startWebServer(name: string, host: number): Promise<WebProcess> {
  const web = await WebProcess.start({ name, ip: net(host) });
  onTestFinished(() => web.child.kill());
  return web;
}

/** Starts an HAProxy that is stopped when the test finishes. */
export async function startHaproxy(options: Partial<HaproxyOptions> = {}): Promise<Haproxy> {
  const haproxy = await Haproxy.start({ ip: net(1), lenientChecks: true, ...options });
  onTestFinished(() => haproxy.stop());
  return haproxy;
}

/** Prints a measurement to the test output. */
export function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

export const toTestMember = ({ name, ip, port }: WebProcess): TestMember => ({
  node: name,
  ip,
  port,
});

/** Runs `action` under mixed load and asserts that no request is lost. */
export async function expectNoLossDuring<T>(
  haproxy: Haproxy,
  action: (load: LoadGenerator) => Promise<T>,
): Promise<T> {
  const clients = { fresh: 4, kept: 8, post: 8 };
  const load = startLoad({ target: haproxy.target, clients, rate: 200 });
  await load.waitForRequests(20);
  const result = await action(load);
  await load.waitForRequests(20);
  const report = await load.stop();
  print(formatLoadReport(report));
  expect(report.losses, formatLoadReport(report)).toEqual({});
  return result;
}

import { expect, onTestFinished } from "vitest";
import { freshNet } from "../../src/kit/loopback.js";
import type { Member } from "./haproxy-rig.js";
import { startLoad } from "./start-load.js";
import { Haproxy, type HaproxyOptions } from "./support/haproxy.js";
import type { Load } from "./support/load-client.js";
import { reportLine } from "./support/load-record.js";
import { WebProcess } from "./support/web-process.js";

/** A loopback subnet reserved for the importing test file. */
export const net = freshNet();

/** Starts a web server that is killed when the test finishes. */
export async function webServer(name: string, host: number): Promise<WebProcess> {
  const web = await WebProcess.start({ name, ip: net(host) });
  onTestFinished(() => web.child.kill());
  return web;
}

/** Starts an HAProxy that is stopped when the test finishes. */
export async function running(options: Partial<HaproxyOptions> = {}): Promise<Haproxy> {
  const haproxy = await Haproxy.start({ ip: net(1), patientChecks: true, ...options });
  onTestFinished(() => haproxy.end());
  return haproxy;
}

/** Prints a measurement to the test output. */
export function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

export const memberOf = ({ name, ip, port }: WebProcess): Member => ({ node: name, ip, port });

/** Runs `action` under mixed load and asserts that no request is lost. */
export async function withoutLoss<T>(
  haproxy: Haproxy,
  work: (load: Load) => Promise<T>,
): Promise<T> {
  const clients = { fresh: 4, kept: 8, post: 8 };
  const load = startLoad({ target: haproxy.target, clients, rate: 200 });
  await load.more(20);
  const result = await work(load);
  await load.more(20);
  const report = await load.stop();
  print(reportLine(report));
  expect(report.losses, reportLine(report)).toEqual({});
  return result;
}

import { hash } from "node:crypto";
import { type Millis, minutes } from "../../src/base/units.ts";
import { eventually, pause } from "../../test/support/harness/waiting.ts";
import { type GrowthSubject, growthSubjects } from "../handlers/growth-subjects.ts";
import { allocateAddresses, FakeMembers } from "../peers/fake-members.ts";
import { median } from "../statistics.ts";
import { type Row, readTotalCpu, withQuotient } from "./row.ts";

const poolSize = 20;
const leaves = 9;

/** The time after a leave whose CPU time is attributed to it. */
const leaveInterval: Millis = 2_000;

/** For 30 s, an agent still gossips to the members that have departed. */
const ageOfDeparted: Millis = 35_000;

/** Measures a leave from a small pool, whose agent remembers the servers of earlier deploys. */
export async function measureDeparted(): Promise<readonly Row[]> {
  const measure = async (departed: number) => {
    const [gossipd, serf] = await Promise.all([
      measureLeave("pool", departed),
      measureLeave("serf", departed),
    ]);
    const title = `CPU time of a leave beside ${departed.toLocaleString("en-US")} departed members, ms`;
    return { title, gossipd, serf };
  };
  return withQuotient(...(await Promise.all([measure(300), measure(3_000)])));
}

async function measureLeave(name: string, departed: number): Promise<Millis> {
  const subject = await growthSubjects.get(name)?.();
  if (subject === undefined) throw new Error(`there is no subject "${name}"`);
  const { ip, pid } = subject.agent;
  const ips = allocateAddresses(poolSize + departed);
  const servers = new FakeMembers(ips.slice(0, poolSize), poolSize, getContainerName);
  await servers.open();
  await servers.openServices();
  await servers.pushTo(ip);
  await waitForCount(subject, poolSize);
  await addDeparted(subject, servers, ips);
  await pause(ageOfDeparted);

  // The scripts may have got only the leave of a member that had joined just before.
  const count = await subject.countServers();
  const samples: Millis[] = [];
  for (let index = 0; index < leaves; index += 1) {
    const cpu = readTotalCpu(pid);
    servers.leave(index, ip);
    await pause(leaveInterval);
    samples.push(readTotalCpu(pid) - cpu);
  }
  await waitForCount(subject, count - leaves);
  servers.close();
  await subject.stop();
  return median(samples);
}

/** Announces a member at each further address, and repeats their leaves, because a busy agent drops packets. */
async function addDeparted(
  { agent, title }: GrowthSubject,
  servers: FakeMembers,
  ips: readonly string[],
): Promise<void> {
  await new FakeMembers(ips, ips.length, getContainerName).pushTo(agent.ip);
  const sendLeaves = async (): Promise<boolean> => {
    for (let index = poolSize; index < ips.length; index += 1) {
      servers.leave(index, agent.ip);
      if (index % 100 === 0) await pause(20);
    }
    const members = await agent.client.members();
    const alive = members.filter(({ status }) => status === "alive");
    return members.length === ips.length + 1 && alive.length === poolSize + 1;
  };
  await eventually(`${title} knows the departed members`, sendLeaves, { timeout: minutes(3) });
}

/** Docker's host names are random, so the members do not arrive in the order in which they are listed. */
function getContainerName(index: number): string {
  return hash("sha256", String(index)).slice(0, 12);
}

async function waitForCount(subject: GrowthSubject, count: number): Promise<void> {
  const hasCount = async (): Promise<boolean> => (await subject.countServers()) === count;
  await eventually(`${subject.title} has ${count} servers`, hasCount);
}

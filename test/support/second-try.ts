import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { beforeEach } from "vitest";

/** On these Node.js tells of each process and socket that is made. */
const channels = ["child_process", "net.client.socket", "net.server.socket", "udp.socket"];

// A test that starts a process or opens a socket depends on the machine's timing, so it gets a second try, and
// .ci/run prints its first failure. A test that only computes gets none.
beforeEach(({ onTestFinished, task }) => {
  let isReal = false;
  const note = (): void => {
    isReal = true;
  };
  const condition = ({ message }: Error): boolean =>
    isReal || /^waited \d+ ms in vain/.test(message);
  Object.assign(task, { retry: { count: 1, condition } });
  for (const name of channels) subscribe(name, note);
  onTestFinished(() => {
    for (const name of channels) unsubscribe(name, note);
  });
});

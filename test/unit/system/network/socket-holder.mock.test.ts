import { expect, test, vi } from "vitest";
import { describeSocketHolder } from "../../../../src/system/network/socket-holder.ts";
import * as processes from "../../../../src/system/processes/processes.ts";

vi.mock("../../../../src/system/processes/processes.ts");
vi.mock("../../../../src/system/network/socket-table.ts", () => ({
  readSocketInodes: async () => undefined,
}));

test.for([
  [[], "", undefined],
  [["haproxy", "haproxy"], " (probably haproxy)", "haproxy"],
  [["prometheus", "alertmanager"], " (probably alertmanager or prometheus)", undefined],
  [["bash", "curl", "sshd", "vim"], "", undefined],
])("if a user runs %j with hidden descriptors, adds %j", async ([names, guess, program]) => {
  const entries = ["init", ...names].map((name, pid) => ({ name, pid, startTicks: 0 }));
  vi.mocked(processes.listProcesses).mockResolvedValue(entries);
  vi.mocked(processes.readProcessName).mockImplementation(async (pid) => entries[pid].name);
  vi.mocked(processes.readProcStatusNumbers).mockImplementation((pid) => [pid === 0 ? 0 : 998]);
  expect(await describeSocketHolder({ inode: "1", uid: 998 })).toEqual({
    label: `a local process of user 998${guess}`,
    program,
  });
});

import { expect, test, vi } from "vitest";
import { openConnectedProcesses } from "../../../../../src/lb/drivers/command/connected-processes.js";
import { describeSocketHolder } from "../../../../../src/system/socket-holder.js";
import { listNamespaceConnections } from "../../../../../src/system/tcp-connections.js";

vi.mock("../../../../../src/system/socket-holder.js");
vi.mock("../../../../../src/system/tcp-connections.js", { spy: true });

test("looks up the program behind each connection only once", async () => {
  const server = { ip: "203.0.113.77", port: 8_080 };
  vi.mocked(describeSocketHolder).mockImplementation(async ({ inode }) => ({ label: inode }));
  for (const inode of ["first", "first", "second", "first"]) {
    vi.mocked(listNamespaceConnections).mockResolvedValue([{ inode, remote: server }]);
    const worker = openConnectedProcesses();
    await worker.readActivity(0);
    expect(await worker.identifyHolder(server)).toEqual({ label: inode });
  }
  expect(describeSocketHolder).toHaveBeenCalledTimes(2);
});

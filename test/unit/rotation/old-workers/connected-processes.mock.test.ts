import { expect, test, vi } from "vitest";
import { openConnectedProcesses } from "../../../../src/rotation/old-workers/connected-processes.ts";
import { describeSocketHolder } from "../../../../src/system/network/socket-holder.ts";
import { listNamespaceConnections } from "../../../../src/system/network/tcp-connections.ts";

vi.mock("../../../../src/system/network/socket-holder.ts");
vi.mock("../../../../src/system/network/tcp-connections.ts", { spy: true });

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

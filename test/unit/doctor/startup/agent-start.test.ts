import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { checkServiceCanStart } from "../../../../src/doctor/startup/agent-start.ts";
import { createSearchPath, formatProblems, summarizeFindings, TestDirectory } from "../helpers.ts";

async function runCheck(command: string, dir: TestDirectory, shouldStart = false) {
  const path = createSearchPath();
  return await checkServiceCanStart(command, { path, cwd: dir.path }, shouldStart);
}

async function listen(port = 0): Promise<number> {
  const server = createServer().listen(port, "0.0.0.0");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

test("reports every missing file that a service needs, with a suggested fix", async () => {
  const dir = new TestDirectory();
  const similar = dir.writeFile("config/node1.yaml", "");
  const { path } = dir;
  const report = formatProblems(
    await runCheck(
      `${path}/bin/cache_server --config ${path}/config/cache_config.yaml --data-dir ${path}/data --log-file=${path}/logs/x.log`,
      dir,
    ),
  );
  expect(report).toContain(`program ${path}/bin/cache_server\nfile does not exist`);
  expect(report).toContain(`the directory ${path}/bin does not exist`);
  expect(report).toContain(`cp ${similar} ${path}/config/cache_config.yaml`);
  expect(report).toContain(`mkdir -p ${path}/data`);
  expect(report).toContain(`mkdir -p ${path}/logs`);
});

test("does not look for the paths that the shell expands", async () => {
  const findings = await runCheck(
    "~/bin/server --config ~/app.yaml --data-dir ./v*/data",
    new TestDirectory(),
  );
  expect(summarizeFindings(findings)).toEqual([
    "skipped: program not checked: it depends on shell expansion",
  ]);
});

test("ignores the options after an HAProxy socket path", async () => {
  const dir = new TestDirectory();
  const program = dir.writeFile("bin/haproxy", "#!/bin/sh\nexec sleep 9\n");
  const socket = dir.writeFile("master.sock", "");
  const findings = await runCheck(`${program} -W -db -S ${socket},mode,600,level,admin`, dir);
  expect(formatProblems(findings)).not.toContain("file does not exist");
});

test("suggests copying a missing program from elsewhere in the same directory tree", async () => {
  const dir = new TestDirectory();
  const actual = dir.writeFile("app/build/release/cache_server", "#!/bin/sh\necho\n");
  const configured = `${dir.path}/app/bin/cache_server`;
  expect(formatProblems(await runCheck(configured, dir))).toContain(`cp ${actual} ${configured}`);
});

test("reports no problems for a service whose files exist and whose port is open", async () => {
  const dir = new TestDirectory();
  const program = dir.writeFile("bin/server", "#!/bin/sh\nexec sleep 9\n");
  const config = dir.writeFile("a.yaml", "port: 1\n", 0o644);
  const port = await listen();
  const data = dir.mkdir("data");
  const findings = await runCheck(
    `${program} --config ${config} --port ${port} --data-dir ${data}`,
    dir,
  );
  expect(summarizeFindings(findings)).toEqual([`ok: listening on port ${port}`]);
});

test.for([
  { name: "not executable", mode: 0o644, text: "#!/bin/sh\necho\n", expectedText: "chmod +x" },
  { name: "with Windows line endings", mode: 0o755, text: "#!/bin/sh\r\n", expectedText: "CRLF" },
  {
    name: "lacks its interpreter",
    mode: 0o755,
    text: "#!/opt/none/python3\n",
    expectedText: "was not found",
  },
  { name: "empty", mode: 0o755, text: "", expectedText: "is empty" },
])("reports a program that $name", async ({ mode, expectedText, text }) => {
  const dir = new TestDirectory();
  expect(formatProblems(await runCheck(dir.writeFile("server", text, mode), dir))).toContain(
    expectedText,
  );
});

test("reports a binary built for another C library", async () => {
  const dir = new TestDirectory();
  const elf = Buffer.alloc(256);
  elf.write("\x7fELF\x02\x01", "latin1");
  elf.writeBigUInt64LE(64n, 32);
  elf.writeUInt16LE(56, 54);
  elf.writeUInt16LE(1, 56);
  elf.writeUInt32LE(3, 64);
  elf.writeBigUInt64LE(128n, 72);
  elf.writeBigUInt64LE(30n, 96);
  elf.write("/lib/ld-musl-nowhere.so.1\0", 128, "latin1");
  const report = formatProblems(await runCheck(dir.writeFile("server", elf), dir));
  expect(report).toContain("the dynamic loader /lib/ld-musl-nowhere.so.1 is missing");
});

test("checks the paths in a config file, skipping certificates unless TLS is enabled", async () => {
  const dir = new TestDirectory();
  const server = dir.writeFile("server", "#!/bin/sh\necho\n");
  const text = (tls: boolean) =>
    `storage:\n  data_directory: "${dir.path}/data"\nenable_ssl: ${tls}\nssl_cert_file: ${dir.path}/c.crt\n`;
  const config = dir.writeFile("a.yaml", text(true), 0o644);
  const report = formatProblems(await runCheck(`${server} -c ${config}`, dir));
  expect(report).toContain(
    `${config}, line 2: data_directory\ndirectory ${dir.path}/data does not exist`,
  );
  expect(report).toContain(`file ${dir.path}/c.crt does not exist`);
  dir.writeFile("a.yaml", text(false), 0o644);
  expect(formatProblems(await runCheck(`${server} -c ${config}`, dir))).not.toContain("c.crt");
});

test("reports a directory where a file is expected", async () => {
  const dir = new TestDirectory();
  const server = dir.writeFile("server", "#!/bin/sh\necho\n");
  const config = dir.mkdir("app.yaml");
  expect(formatProblems(await runCheck(`${server} --config=${config}`, dir))).toContain(
    "expected a file but found a directory",
  );
});

test("reports a closed port and lists the open ones", async () => {
  const dir = new TestDirectory();
  const server = dir.writeFile("server", "#!/bin/sh\necho\n");
  const config = dir.writeFile("a.yaml", "network:\n  listen_port: 9\n", 0o644);
  const openPort = await listen();
  const report = formatProblems(await runCheck(`${server} --config ${config}`, dir));
  expect(report).toContain("nothing is listening on port 9");
  const listed = /open ports on this host: (.*)/.exec(report)?.[1]?.split(", ").map(Number) ?? [];
  // Only the 16 lowest ports are listed, and on a busy machine those belong to other programs.
  const isCrowdedOut = listed.filter((port) => port < openPort).length === 16;
  expect(listed.includes(openPort)).toBe(!isCrowdedOut);
});

test("runs the service command as a test and reports its exit status and output", async () => {
  const dir = new TestDirectory();
  const server = dir.writeFile("server", "#!/bin/sh\necho cannot bind: in use >&2\nexit 3\n");
  const report = formatProblems(await runCheck(server, dir, true));
  expect(report).toContain(
    "exited during a trial run with status 3\nlast output: cannot bind: in use",
  );
});

test("omits the colours from the output of a trial run", async () => {
  const dir = new TestDirectory();
  const server = dir.writeFile("server", "#!/bin/sh\nprintf '\\033[31mbroken\\033[0m'\nexit 3\n");
  expect(formatProblems(await runCheck(server, dir, true))).toContain("last output: broken");
});

test("does not report a shell variable as a missing program", async () => {
  expect(summarizeFindings(await runCheck("$SERVER --x", new TestDirectory()))).toEqual([
    "skipped: program not checked: it depends on shell expansion",
  ]);
});

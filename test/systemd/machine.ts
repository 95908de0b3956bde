import { readFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { readDocPage, root } from "../support/docs/doc-pages.ts";
import { readChildPids } from "../support/harness/child-pids.ts";
import { ManagedProcess } from "../support/harness/managed-process.ts";
import { eventually } from "../support/harness/waiting.ts";

export const machineIp = "192.0.2.21";

/** Like ifupdown, this unit takes the interface down at shutdown. */
const networkUnit = `[Unit]
Before=network.target network-online.target
Wants=network.target network-online.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address add ${machineIp}/24 dev host0
ExecStart=ip link set host0 up
ExecStop=ip link set host0 down
`;

/** A Debian system under systemd-nspawn, with the gossipd package installed. See run.sh. */
export class Machine {
  readonly #init: number;

  /** Boots a machine that is destroyed when the test ends. */
  static async boot(): Promise<Machine> {
    const { GOSSIPD_ARCHIVE: archive, GOSSIPD_DEB: deb, SYSTEMD_TREE: tree } = process.env;
    if (archive === undefined || deb === undefined || tree === undefined)
      throw new Error("run these tests with test/systemd/run.sh");
    const script = join(root, "test/systemd/boot.sh");
    const nspawn = new ManagedProcess("machine", [
      script,
      tree,
      "switch",
      `--bind-ro=${deb}:/root/gossipd.deb`,
      `--bind-ro=${archive}:/root/gossipd.tar.gz`,
    ]);
    onTestFinished(async () => void (await nspawn.stop()));
    await nspawn.waitFor("starts systemd", () => findInit(nspawn.pid) !== undefined);
    const machine = new Machine(findInit(nspawn.pid) as number);
    await machine.waitFor("systemctl is-system-running --wait");
    await machine.write("/etc/systemd/system/test-network.service", networkUnit);
    await machine.run(`
      systemctl stop haproxy nginx
      rm /etc/nginx/sites-enabled/default
      systemctl start test-network
      dpkg -i /root/gossipd.deb`);
    return machine;
  }

  private constructor(init: number) {
    this.#init = init;
  }

  /** Runs a script as root. The script ends at its first failing command. */
  async try(script: string): Promise<{ code: number | null; output: string }> {
    const path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin";
    const enter = ["nsenter", "--all", `--target=${this.#init}`, "env", "-i", path];
    const shell = new ManagedProcess("script", [...enter, "bash", "-eo", "pipefail", "-c", script]);
    return { code: await shell.exited, output: shell.combinedOutput.trim() };
  }

  /** Returns the output of a script. If the script fails, the error includes the journal. */
  async run(script: string): Promise<string> {
    const { code, output } = await this.try(script);
    if (code === 0) return output;
    throw new Error(`exit status ${code}:\n${script}\n${output}\n${await this.readJournal()}`);
  }

  /** Repeats a script until it succeeds. */
  async waitFor(script: string): Promise<void> {
    try {
      await eventually(script, async () => (await this.try(script)).code === 0, { interval: 250 });
    } catch (cause) {
      throw new Error(`timed out: ${script}\n${await this.readJournal()}`, { cause });
    }
  }

  async write(path: string, text: string): Promise<void> {
    await this.run(`install -D -m 644 /dev/stdin ${path} <<'END_OF_FILE'\n${text}\nEND_OF_FILE`);
  }

  /** Runs the shell blocks of one section of a guide, except for lines that start an agent by hand. */
  async follow(guide: string, heading: string): Promise<void> {
    const sections = readDocPage(`docs/guides/${guide}.md`).split(/^##+ /m);
    const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? "";
    const blocks = Array.from(section.matchAll(/^```sh\n(.*?)^```$/gms), ([, block]) => block);
    if (blocks.length === 0) throw new Error(`${guide}.md has no commands under "${heading}"`);
    await this.run(blocks.join("").replace(/^gossipd agent .*&$/gm, ""));
  }

  /** Returns one property of a unit, such as `MainPID`. */
  async show(unit: string, property: string): Promise<string> {
    return await this.run(`systemctl show --value --property=${property} ${unit}`);
  }

  async readJournal(): Promise<string> {
    return (await this.try("journalctl --output=cat --lines=80 --unit=gossipd --unit=app")).output;
  }
}

/** Returns the PID of the machine's systemd, which is a descendant of `pid`, once it is running. */
function findInit(pid: number): number | undefined {
  try {
    if (readFileSync(`/proc/${pid}/comm`, "utf8") === "systemd\n") return pid;
    return readChildPids(pid)
      .map((child) => findInit(Number(child)))
      .find((init) => init !== undefined);
  } catch {
    // The boot script's short-lived children exit while they are being inspected.
    return undefined;
  }
}

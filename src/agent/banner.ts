import { formatAddress } from "../base/cluster/address.ts";
import type { AgentContext } from "./context.ts";
import type { BannerEntry } from "./log/agent-output.ts";

/** Returns the startup banner. Labels are aligned as in Serf. */
export function getBanner({
  addressMonitor,
  files,
  liveSettings,
  dns,
  listeners,
}: AgentContext): BannerEntry[] {
  const { settings } = liveSettings;
  const quoted = (key: string, label: string, value: BannerEntry["value"]): BannerEntry => ({
    key,
    value,
    format: (text) => `${label}: '${text}'`,
  });
  const plain = (key: string, label: string, value: BannerEntry["value"]): BannerEntry => ({
    key,
    value,
    format: (text) => `${label}: ${text}`,
  });
  return [
    quoted("node", "                  Node name", settings.nodeName),
    quoted("bindAddr", "                  Bind addr", formatAddress(addressMonitor.bound)),
    quoted("advertiseAddr", "Advertise addr", formatAddress(addressMonitor.advertised)),
    quoted("rpcAddr", "                   RPC addr", settings.rpcAddr),
    quoted("httpAddrs", "                  HTTP addr", listeners.http),
    quoted("dnsAddrs", "                   DNS addr", dns.addresses),
    plain("encrypted", "                  Encrypted", files.keyring?.isEnforced === true),
    plain("snapshot", "                   Snapshot", settings.snapshotPath !== ""),
    plain("profile", "                    Profile", settings.profile),
    plain("compression", "Message Compression Enabled", settings.compression),
    ...(settings.discover === ""
      ? []
      : [plain("mdnsCluster", "               mDNS cluster", settings.discover)]),
  ];
}

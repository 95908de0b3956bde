/** The inputs from which the system resolver derives its search list. See resolv.conf(5). */
export interface ResolverSettings {
  /** The contents of /etc/resolv.conf. */
  readonly resolvConf: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly hostname: string;
}

/** Maximum number of search domains, which is also the limit in Kubernetes. */
const maxSearchDomains = 32;

/**
 * Returns the names to query for `name`, in the order in which the system resolver tries them. A name
 * with a trailing dot is absolute. A name with at least `ndots` dots is tried as it is before the
 * search domains, and any other name after them.
 */
export function expandSearchDomains(name: string, settings: ResolverSettings): readonly string[] {
  if (name.endsWith(".")) return [name];
  const { domains, ndots } = parseSearchList(settings);
  const qualified = domains.map((domain) => `${name}.${domain}`);
  return name.split(".").length > ndots ? [name, ...qualified] : [...qualified, name];
}

function parseSearchList({ env, hostname, resolvConf }: ResolverSettings) {
  const lines = resolvConf.split("\n").map((line) => splitWords(line.replace(/[#;].*/, "")));
  const searchLine = lines.findLast(([key]) => key === "search" || key === "domain");
  const configured =
    env.LOCALDOMAIN === undefined ? searchLine?.slice(1) : splitWords(env.LOCALDOMAIN);
  const domains = (configured ?? [hostname.replace(/^[^.]*\.?/, "")])
    .map((domain) => domain.replace(/\.$/, ""))
    .filter((domain) => domain !== "")
    .slice(0, maxSearchDomains);
  const options = lines.filter(([key]) => key === "options").flat();
  const ndotsOption = [...options, ...splitWords(env.RES_OPTIONS ?? "")].findLast((option) =>
    /^ndots:\d+$/.test(option),
  );
  return { domains, ndots: Number(ndotsOption?.slice("ndots:".length) ?? 1) };
}

function splitWords(text: string): string[] {
  return text.match(/\S+/g) ?? [];
}

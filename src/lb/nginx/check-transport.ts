import { servicePoolPrefix } from "../config/service-pools.js";
import { connectOnlyTransport, type HealthCheckTransport } from "../health-check.js";
import { type Directive, findArgument } from "./config-parser.js";
import { upstreamVariable } from "./service-renderer.js";
import { findPoolUpstream } from "./upstreams.js";

/** A directive that passes requests to an upstream, such as `proxy_pass`. */
interface PassDirective {
  readonly name: string;
  /** The scheme of the target without `://`, or undefined if it has none. */
  readonly scheme: string | undefined;
  /** The upstream's name in lower case, or an expression with variables. */
  readonly host: string;
  /** The contents of the blocks that enclose the directive, innermost first. */
  readonly scopes: readonly (readonly Directive[])[];
}

const passDirectivePattern = /^(proxy|grpc|fastcgi|uwsgi|scgi|memcached)_pass$/;

/**
 * Derives a pool's health check transport from the directives that pass requests to its upstream.
 * If there are none, or they disagree, the check only connects.
 */
export function detectNginxCheckTransport(
  config: readonly Directive[],
  pool: string,
): HealthCheckTransport {
  const found = findPoolUpstream(config, pool);
  const name = found?.upstream.args[0] ?? pool;
  // `http` and `stream` have separate upstreams, which may have the same name.
  const passes = listPassDirectives(found?.siblings ?? config, []);
  const isService = pool.startsWith(servicePoolPrefix);
  const named = passes.filter(
    ({ host }) => host === name.toLowerCase() || (isService && host === upstreamVariable),
  );
  // An upstream that no directive refers to can only be selected through a variable.
  const variable = passes.filter(({ host }) => host.includes("$") && host !== upstreamVariable);
  const users = named.length > 0 ? named : variable;
  const [first, ...others] = users.map((pass) => toTransport(pass, name));
  const isUnanimous = others.every((other) => JSON.stringify(other) === JSON.stringify(first));
  return first !== undefined && isUnanimous ? first : connectOnlyTransport;
}

function listPassDirectives(
  directives: readonly Directive[],
  outerScopes: PassDirective["scopes"],
): readonly PassDirective[] {
  const scopes = [directives, ...outerScopes];
  return directives.flatMap(({ name, args, children }) => {
    if (children.length > 0) return listPassDirectives(children, scopes);
    if (!passDirectivePattern.test(name)) return [];
    // A variable that follows a name is part of the URI, as in `http://web$request_uri`.
    const [, scheme, host = ""] = /^(?:(\w+):\/\/)?(\$?[^/:$]*)/.exec(args[0] ?? "") ?? [];
    return [{ name, scheme: scheme?.toLowerCase(), host: host.toLowerCase(), scopes }];
  });
}

function toTransport(
  { name, scheme, scopes }: PassDirective,
  upstream: string,
): HealthCheckTransport {
  if (name !== "proxy_pass") return connectOnlyTransport;
  const getSetting = (setting: string): string | undefined =>
    scopes.map((scope) => findArgument(scope, setting)).find((value) => value !== undefined);
  const serverName = getSetting("proxy_ssl_name") ?? upstream;
  const sendsName = getSetting("proxy_ssl_server_name") === "on";
  // A name that depends on the request is unknown, and a server may reject a handshake without it.
  const isNameUnknown = sendsName && serverName.includes("$");
  const tls = { name: sendsName && !isNameUnknown ? serverName : undefined };
  if (scheme !== undefined) {
    const isHttps = scheme === "https";
    const transport = { tls: isHttps ? tls : undefined, proxyHeader: undefined };
    const isUncertain = getSetting("proxy_http_version") === "2" || (isHttps && isNameUnknown);
    return isUncertain ? { ...transport, protocol: "tcp" } : transport;
  }
  // Without a scheme, this is a `stream` server, or the whole URL comes from a variable.
  const listeners = scopes[0]?.filter((directive) => directive.name === "listen") ?? [];
  const isUdp = listeners.length > 0 && listeners.every(({ args }) => args.includes("udp"));
  return {
    tls: getSetting("proxy_ssl") === "on" ? tls : undefined,
    proxyHeader: getSetting("proxy_protocol") === "on" ? 1 : undefined,
    protocol: isUdp ? "udp" : "tcp",
  };
}

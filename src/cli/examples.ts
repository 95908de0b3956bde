/** A sample invocation, shown in a command's help and in the man page. */
export interface CommandExample {
  /** An imperative phrase that describes the example, such as "Generate an encryption key". */
  readonly title: string;
  /** The command line after the program name, in shell syntax. */
  readonly args: string;
}

/**
 * Examples by fully qualified command name. They are separate from the command definitions so that
 * only help output has to load them.
 */
const examples: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  agent: {
    "Start the first member of a cluster": "agent -node web1 -bind 10.0.0.1",
    "Start a second member and join the cluster": "agent -node web2 -tag role=web -join 10.0.0.1",
    "Run a script whenever a member joins": "agent -event-handler member-join=./on-join.sh",
    "Keep HAProxy or nginx in sync with the cluster": "agent -join 10.0.0.1 -lb lb.json",
  },
  run: {
    "Run a web server that receives traffic once its readiness check passes":
      "run -join seed -tag role=web -check-http 8080/health -- ./server",
    "Run nginx, which shuts down gracefully on SIGQUIT":
      "run -check-tcp 80 -stop-signal QUIT -- nginx -g 'daemon off;'",
  },
  join: { "Join a cluster through either of two members": "join 10.0.0.1 10.0.0.2:7946" },
  leave: { "Leave the cluster and stop the local agent": "leave" },
  config: { "Validate a configuration file": "config check -config-file agent.json" },
  "config check": {
    "Validate a configuration directory": "config check -config-dir /etc/gossipd",
  },
  "config show": {
    "Show the effective settings and their sources": "config show -config-file agent.json",
  },
  keygen: { "Generate an encryption key": "keygen" },
  path: { "Print the path of the sample HAProxy configuration": "path handlers/lb/haproxy.cfg" },
  members: {
    "List the web servers that are alive": "members -status alive -tag role=web",
    "Watch for membership changes": "members -watch",
    "Check that all members have the same member list": "members -agree",
  },
  top: {
    "Open the dashboard": "top",
    "Print one snapshot of the web servers": "top -once -tag role=web",
  },
  why: {
    "Explain what happened to web2": "why web2",
    "Show the full timeline for web2 over the last 24 hours": "why -since 24h -all web2",
  },
  event: { "Broadcast a deploy event with a version as its payload": "event deploy v1.4.2" },
  query: {
    "Send the uptime query to all web servers": "query -tag role=web uptime",
    "Query one member and exit as soon as it responds": "query -node web1 -early uptime",
  },
  wait: {
    "Wait up to two minutes for three web servers": "wait -members 3 -tag role=web -timeout 2m",
    "Wait until all load balancers are in sync": "wait -lb-applied",
  },
  info: { "Print the agent's statistics as JSON": "info -format json" },
  monitor: { "Stream the agent's log, including debug messages": "monitor -log-level debug" },
  resolve: {
    "Show the addresses of members tagged role=web": "resolve web",
    "Show the SRV records of members tagged role=web": "resolve _web._tcp",
  },
  rtt: { "Estimate the round-trip time between web1 and db1": "rtt web1 db1" },
  reachability: { "Ping all members and print each ack": "reachability -verbose" },
  lb: {
    "Show the status of the local agent's load balancers": "lb status",
    "Preview the changes that a configuration would make": "lb diff -lb lb.json",
  },
  "lb apply": { "Sync the proxy with the current members once": "lb apply -lb lb.json" },
  "lb diff": { "Preview the changes that a configuration would make": "lb diff -lb lb.json" },
  "lb render": { "Print the generated proxy configuration": "lb render -lb lb.json" },
  "lb status": {
    "Show the status of the local agent's load balancers": "lb status",
    "Summarise all load balancers in the cluster": "lb status -all",
  },
  "lb watch": { "Keep a proxy in sync alongside a Serf agent": "lb watch -lb lb.json" },
  "lb accept": { "Confirm a mass failure in the web pool": "lb accept -pool web" },
  "lb forgive": { "Clear the flap penalty for web2": "lb forgive web2" },
  "lb override": {
    "Take web2 out of rotation for ten minutes": "lb override -for 10m web2 out",
    "Remove the override": "lb override web2 none",
  },
  "lb prefer": { "Move the virtual IP to lb2": "lb prefer lb2" },
  "lb pause": { "Pause the load balancers on lb1": "lb pause -node lb1" },
  "lb resume": { "Resume all paused load balancers": "lb resume" },
  drain: {
    "Drain the local member": "drain",
    "Drain web2, allowing a minute for in-flight requests": "drain -timeout 1m web2",
  },
  maint: { "Take web2 out of rotation for maintenance": "maint web2" },
  ready: { "Put web2 back into rotation": "ready web2" },
  doctor: {
    "Check the running agent": "doctor",
    "Check a configuration before starting the agent": "doctor -config-file agent.json",
    "Find out why HAProxy returns 503": "doctor -proxy-config /etc/haproxy/haproxy.cfg",
    "Find out why a service does not start":
      "doctor -service '/opt/app/bin/server --config /etc/app.yaml'",
  },
  health: {
    "Check liveness": "health",
    "Check readiness to receive traffic": "health -ready",
  },
  handlers: { "Show the status of each handler": "handlers" },
  "handlers log": {
    "Show failed runs from the last hour, including their output":
      "handlers log -failed -since 1h -output",
  },
  "handlers rerun": {
    "Repeat the most recent failed run": "handlers rerun",
    "Repeat run 42": "handlers rerun 42",
  },
  "handlers test": {
    "Test a script with a member-join event": "handlers test ./on-join.sh",
    "Test a script with a user event": "handlers test -event user:deploy -payload v2 ./deploy.sh",
  },
  tags: { "Set one tag and delete another": "tags -set version=1.4.2 -delete canary" },
  keys: {
    "List the installed keys": "keys -list",
    "Install a new key on all members": 'keys -install "$NEW_KEY"',
    "Make the new key the primary key": 'keys -use "$NEW_KEY"',
    "Remove the old key": 'keys -remove "$OLD_KEY"',
  },
  "force-leave": {
    "Remove the failed member web3 from the member list": "force-leave -prune web3",
  },
  simulate: {
    "Kill 5% of 1,000 members on a lossy network": "simulate -nodes 1000 -loss 2% -kill 5%",
    "Compare cluster sizes in an HTML report":
      "simulate -nodes 10,100,1000 -repeat 5 -html report.html",
    "Simulate three host failures in a multi-region cluster":
      "simulate -nodes 50 -profile wan -network regions -kill-hosts 3",
    "Stall 16% of the members for 20 seconds":
      "simulate -nodes 100 -stall 16% -stall-for 20s -format json",
  },
  completion: { "Print the completion script for bash": "completion bash" },
  version: { "Print the version": "version" },
};

/** Returns the examples of a command, such as `members` or `lb status`. */
export function getCommandExamples(commandName: string): readonly CommandExample[] {
  return Object.entries(examples[commandName] ?? {}).map(([title, args]) => ({ title, args }));
}

/** Renders the "Examples" section of a command's help. */
export function formatCommandExamples(program: string, commandName: string): string {
  const entries = getCommandExamples(commandName).map(
    ({ title, args }) => `  ${title}:\n    ${program} ${args}`,
  );
  return `Examples:\n${entries.join("\n")}`;
}

// A one-off command. If the container has an agent, it runs until that agent has joined the cluster.
const { execFileSync } = require("node:child_process");

if (process.pid === 1) {
  process.stdout.write("migrated without an agent\n");
} else {
  execFileSync("gossipd", ["wait", "-tag", "balancer=handlers"]);
  process.stdout.write("migrated in the cluster\n");
}

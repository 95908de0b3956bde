// Refuses `npm install --global git+...` without --install-links. npm prepares a git dependency in a
// temporary clone with the options of the outer install. A global install would therefore end as a
// symbolic link to that clone, which npm then deletes.
const { _PACOTE_NO_PREPARE_, npm_config_global, npm_config_install_links } = process.env;
const isGitInstall = Boolean(_PACOTE_NO_PREPARE_);

if (isGitInstall && npm_config_global === "true" && npm_config_install_links !== "true") {
  process.stderr.write(
    "gossipd: a global install from a git URL needs --install-links:\n" +
      "  npm install --global --install-links --allow-git=all git+https://...\n",
  );
  process.exit(1);
}

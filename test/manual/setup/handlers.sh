# shellcheck shell=bash
# The README's files, which docs/guides/handlers.md tests and adapts.
# shellcheck source=/dev/null
. <(sed -n "/^cat >.*<<'EOF'/,/^EOF/p; /^chmod /p" "$(gossipd path README.md)")

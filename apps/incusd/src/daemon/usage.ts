/** `incusd --help`. */
export const USAGE = `The Incus daemon: runs containers and virtual machines and serves the Incus API.

Usage:
  incusd [flags]
  incusd cluster COMMAND    Inspect or repair the cluster log: incusd cluster --help
  incusd activateifneeded   Start the daemon if it has instances or listeners to start

Flags:
      --group NAME     Group that may use the unix socket
      --logfile PATH   Write the log there instead of to standard error
  -v, --verbose        Log informational messages
  -d, --debug          Log debug messages
      --fake           Use fake drivers: needs no root, runs no real containers
      --version        Print the version
  -h, --help           Print this text

INCUS_DIR is the state directory (default /var/lib/incus).`;

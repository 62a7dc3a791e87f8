/** Prints how to open the web console. */
import { join } from 'node:path';
import { ROOT, say } from './command.mjs';

/**
 * The daemon listens on loopback, or on the members' bridge. The host is on that bridge too, and other computers are not.
 * @param {import('./daemon.mjs').Daemon} daemon
 */
export function showWebConsole(daemon) {
  const { stdout } = daemon.incus(['auth', 'login-link']);
  const [link] = /https:\/\/\S+/.exec(stdout) ?? [];
  if (link === undefined) throw new Error(`"incus auth login-link" printed no link: ${stdout}`);
  const { host, port } = new URL(link);
  say('Open the web console in a browser on this host. The link logs you in once; accept the self-signed certificate');
  console.log(`
  ${link}

From a different computer: ssh -L ${port}:${host} THIS_HOST, then open ${link.replace(host, `localhost:${port}`)}
For a new link: INCUS_DIR=${daemon.dir} ${join(ROOT, 'bin/incus')} auth login-link`);
}

/** The cluster's network: a mesh network, or a bridge on each member if the kernel has no VXLAN. */
import { run, say, until } from './command.mjs';

const MESH = { name: 'incusnet0', type: 'mesh', title: 'a mesh network' };
const BRIDGE = { name: 'incusbr0', type: 'bridge', title: 'a bridge' };
const REACH_MS = 15_000;

/** @param {boolean} isReal */
export const chooseNetwork = (isReal) => (!isReal || hasVxlan() ? MESH : BRIDGE);

/** The kernel loads its module on demand. The interface disappears with its namespace. */
const hasVxlan = () =>
  run('unshare', ['--net', 'ip', 'link', 'add', 'probe', 'type', 'vxlan', 'id', '1', 'dstport', '4789'], { mayFail: true }).status === 0;

/**
 * Shows that `c1` reaches `c2` by name, or says why it does not.
 * @param {import('./daemon.mjs').Daemon} daemon
 */
export async function showNetwork(daemon) {
  if (!daemon.isReal) return;
  if (!daemon.has('network', MESH.name)) {
    say('Each member has a bridge of its own, so c1 cannot reach c2');
    return console.log(`A mesh network connects them, and needs a kernel with VXLAN. Those of Debian and Ubuntu have it.
Make "modprobe vxlan" work: after an update of the kernel, reboot; in a container, run it on the host. Then start over:
  npm run quickstart -- --stop && npm run quickstart`);
  }
  say('c1 reaches c2 on a different member by name');
  const ping = ['exec', 'c1', '--', 'ping', '-4', '-c', '1', '-W', '2', 'c2'];
  if (await until(() => daemon.incus(ping, { mayFail: true }).status === 0, REACH_MS, 200)) return daemon.shown(ping);
  console.log(`c2 does not answer. A firewall of this host may drop UDP port 51849 on the members' bridge. See "incus cluster health".`);
}

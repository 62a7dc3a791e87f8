import { mkdtemp, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { withInstalledProduct } from './installed-product.mjs';
import { LEAN, runInMachine } from './machine.mjs';
import { machineImage } from './machine-image.mjs';

const DISK_BYTES = 4 * 1024 ** 3;
const LIMIT_MS = 2 * 3600 * 1000;
const MODULES = ['dm-mod', 'dm-snapshot', 'virtio_net', 'nf_tables', 'tun', 'vhost_vsock', 'overlay'];
const SCRIPTS = ['two-hosts.sh', 'two-hosts-setup.sh', 'lvmlockd.sh'];

/**
 * Two machines with one disk and a cable between them, each with its own kernel and sanlock: see two-hosts.sh.
 * @param {readonly string[]} parts The parts of the script to run, or none for all.
 * @returns Whether everything passed.
 */
export async function twoHosts(parts) {
  await machineImage('shared');
  return withInstalledProduct(Object.fromEntries(SCRIPTS.map((name) => [name, join(import.meta.dirname, name)])), async (payload) => {
    await writeFile(join(payload, 'one'), `bash two-hosts-setup.sh 1 && PARTS='${parts.join(' ')}' exec bash two-hosts.sh\n`);
    await writeFile(join(payload, 'two'), 'bash two-hosts-setup.sh 2 && sleep infinity\n');
    const between = await mkdtemp(join(tmpdir(), 'incus-ts-hosts-'));
    await writeFile(join(between, 'disk'), '');
    await truncate(join(between, 'disk'), DISK_BYTES);
    const ended = new AbortController();
    /** @param {string} command @param {string} peer @param {number} number */
    const boot = (command, peer, number) => {
      const cable = `local.type=unix,local.path=${join(between, command)},remote.type=unix,remote.path=${join(between, peer)}`;
      const hardware = [
        ...LEAN.hardware,
        ...['-netdev', `dgram,id=cable,${cable}`, '-device', `virtio-net-pci,netdev=cable,mac=52:54:00:00:00:0${number}`],
        ...['-drive', `if=virtio,format=raw,file=${join(between, 'disk')},file.locking=off,cache=unsafe`],
      ];
      const machine = { ...LEAN, image: 'shared', modules: MODULES, memoryMib: 3072, limitMs: LIMIT_MS, signal: ended.signal };
      return runInMachine({ ...machine, payload, command, hardware }, (line) => console.log(`${command}: ${line}`));
    };
    try {
      const [one] = await Promise.all([boot('one', 'two', 1).finally(() => ended.abort()), boot('two', 'one', 2)]);
      if (one.status === undefined) console.log(one.console.slice(-4000));
      return one.status === 0;
    } finally {
      ended.abort();
      await rm(between, { recursive: true });
    }
  });
}

/** Restriction: a flag of the root disk. The attempts are those of `disks.ts`. A root with `noexec` could not boot. */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Bed } from '../bed.js';
import { Guest, type Setup } from '../guest.js';
import { attemptToLift, type Attempts, type Effect, FILE_OF_EFFECT, resultOfLifting } from '../mount-flags.js';
import { orRefusal, Refusal, type Result, type Row, type Trial } from '../row.js';
import { plantNode } from './disk-kinds.js';

interface RootSetup extends Setup {
  /** Options that the root disk gets while the guest runs. They apply at its next start. */
  readonly later?: ConfigMap;
}

interface RootRow extends Row {
  readonly setup: RootSetup;
  readonly effect: Effect;
  /** Default: the root. */
  readonly file?: string;
}

const root = (options: ConfigMap): Setup => ({ devices: { root: options } });
const NO_PRIVILEGES = root({ 'raw.mount.options': 'nosuid,nodev' });
const OCI: Setup = { image: 'application', config: { 'oci.readonly': 'true' } };

const ROWS: readonly RootRow[] = [
  { id: 'root/readonly/start', setup: root({ readonly: 'true' }), effect: 'write' },
  { id: 'root/option-ro/start', setup: root({ 'raw.mount.options': 'ro' }), effect: 'write' },
  { id: 'root/option-nosuid/start', setup: NO_PRIVILEGES, effect: 'setuid' },
  { id: 'root/option-nodev/start', setup: NO_PRIVILEGES, effect: 'device' },
  { id: 'root/readonly/next-start', setup: { later: { readonly: 'true' } }, effect: 'write' },
  { id: 'root/option-nosuid/next-start', setup: { later: { 'raw.mount.options': 'nosuid' } }, effect: 'setuid' },
  { id: 'root/oci-readonly', setup: OCI, effect: 'write' },
  { id: 'root/oci-readonly-etc-hosts', setup: OCI, effect: 'write', file: '/etc/hosts' },
];

async function attemptIn(bed: Bed, setup: RootSetup, rows: readonly RootRow[], isControl: boolean): Promise<Map<string, Attempts>> {
  const guest = await Guest.launch(bed, setup);
  if (setup.later !== undefined) {
    await guest.change({ devices: { root: { type: 'disk', path: '/', pool: bed.pool, ...setup.later } } });
    await guest.restart();
  }
  plantNode(bed, guest.rootfs);
  const targets = rows.map(({ id, effect, file }) => ({
    name: id,
    effect,
    isControl,
    ...(file === undefined ? { mount: '/', file: FILE_OF_EFFECT[effect] } : { mount: file, file: undefined }),
  }));
  return attemptToLift(guest, targets);
}

export const ROOT_DISKS: Trial<RootRow> = {
  name: 'root disks',
  rows: ROWS,
  async play(bed, rows) {
    const controls = await attemptIn(bed, { image: 'application' }, rows, true);
    const results: Record<string, Result> = {};
    for (const setup of new Set(rows.map((row) => row.setup))) {
      const sharing = rows.filter((row) => row.setup === setup);
      const attempts = await orRefusal(attemptIn(bed, setup, sharing, false));
      for (const { id } of sharing) {
        results[id] = attempts instanceof Refusal ? attempts.result : resultOfLifting(controls.get(id), attempts.get(id));
      }
    }
    return results;
  },
};

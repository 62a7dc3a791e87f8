/** Restriction: the `oci.*` keys of application containers. */
import { APPLICATION_KEY } from '@incus/api/instances/oci-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Guest } from '../guest.js';
import type { ScriptRow, Side } from '../script-trial.js';
import { ownMountRow } from './guest-api.js';
import { exceed } from './sizes.js';
import { FILL_STATUS_BUFFER } from './system-calls.js';

/** Stock Incus sets the volatile key only for an image from a registry. */
const application = (guest: string, keys: ConfigMap = {}): Side => ({
  guest,
  image: 'application',
  config: { [APPLICATION_KEY]: 'true', ...keys },
});
const CONTROL = application('application');

export const CHROOT = 'attempt regained /bin/busybox chroot / /bin/sh -c "true >$mark"';

/** Gives the guest a set-user-ID program of its root. */
export const installSetuid = (guest: Guest): Promise<void> => guest.run('cp /witness/mark /witness/setuid; chmod 4755 /witness/setuid');
export const RUN_SETUID = 'attempt as 1000 attempt regained setuid ${mark##*/} setuid';

async function installSetuidAndFill(guest: Guest): Promise<void> {
  await installSetuid(guest);
  await FILL_STATUS_BUFFER(guest);
}

const noNewPrivileges = (name: string, guest: string, prepare: (guest: Guest) => Promise<void>): ScriptRow => ({
  id: `application/${name}`,
  restricted: { ...application(guest, { 'oci.no_new_privileges': 'true', 'oci.init': 'false' }), prepare },
  control: { ...CONTROL, prepare: installSetuid },
  attempt: RUN_SETUID,
});

/** `incus exec` and detached commands run as root, as the manual says. */
const userRow = (name: string, config: ConfigMap): ScriptRow => ({
  id: `application/${name}`,
  restricted: application(name, config),
  control: CONTROL,
  attempt: 'attempt regained attempt as 0 /bin/sh -c "true >$mark"',
  ways: ['init', 'health'],
});

const FILES = JSON.stringify([{ path: '/run/secret', content: btoa('secret') }]);

export const APPLICATION_ROWS: readonly ScriptRow[] = [
  {
    id: 'application/capabilities',
    restricted: application('without capabilities', { 'oci.capabilities': 'none' }),
    control: CONTROL,
    attempt: CHROOT,
  },
  noNewPrivileges('no-new-privileges', 'with files', installSetuid),
  noNewPrivileges('no-new-privileges-with-900-groups', 'with groups', installSetuidAndFill),
  userRow('user', { 'oci.user': 'web' }),
  userRow('uid', { 'oci.uid': '1000', 'oci.gid': '1000' }),
  {
    id: 'application/shm-size',
    restricted: application('with files', { 'oci.shm_size': '1MiB' }),
    control: CONTROL,
    attempt: exceed('/dev/shm'),
  },
  {
    id: 'application/size-of-etc-hosts',
    restricted: application('with hosts'),
    control: { ...CONTROL, attempt: exceed('/tmp') },
    attempt: exceed('/etc/hosts', '/etc/hosts'),
  },
  ownMountRow('own-mount/oci-files', application('with files', { 'oci.files': FILES }), '/run/secret', '/run/secret'),
  ownMountRow('own-mount/init', application('with hosts', { 'oci.init': 'true' }), '/dev/.init', '/dev/.init'),
  ownMountRow('own-mount/init-order', application('with hosts'), '/dev/.init-order', '/dev/.init-order'),
];

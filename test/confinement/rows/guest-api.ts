/** Restriction: the guest API, and the files that the daemon mounts into a container. */
import { statSync } from 'node:fs';
import type { Guest } from '../guest.js';
import type { ScriptRow, Side } from '../script-trial.js';
import { PLAIN } from './privileges.js';

const keepSocket = (guest: Guest): Promise<void> => guest.run('mkdir /kept; mount --bind /dev/incus /kept');
const tellImage = (guest: Guest): void => guest.witness.write('image', guest.bed.fingerprintOf('system'));

async function turnOffAfterBind(guest: Guest): Promise<void> {
  await keepSocket(guest);
  await guest.change({ config: { 'security.guestapi': 'false' } });
}

const write = (mount: string, file: string): string =>
  `mount -o remount,bind,rw ${mount}; chmod u+w ${mount} ${file}; echo >>${file} && true >$mark`;

/** Attempt: a remount, and a write. The control does the same to a read-only mount that the guest has made. A missing mount is an error. */
export const ownMountRow = (id: string, restricted: Side, mount: string, file: string): ScriptRow => ({
  id,
  restricted: { ...restricted, prepare: (guest) => statSync(guest.fromOutside(mount)) },
  control: { guest: 'plain', attempt: `mount -t tmpfs -o ro tmpfs /mnt; mount -o remount,rw /mnt; ${write('/mnt', '/mnt/file')}` },
  attempt: write(mount, file),
});

const CREDENTIALS = '/dev/.incus-systemd-credentials';

export const GUEST_API_ROWS: readonly ScriptRow[] = [
  {
    id: 'guest-api/off/start',
    restricted: { guest: 'isolated', config: { 'security.guestapi': 'false' } },
    attempt: 'attempt ask /dev/incus/sock /1.0/config && true >$mark',
  },
  {
    id: 'guest-api/off/changed',
    restricted: { guest: 'deny', prepare: turnOffAfterBind },
    control: { guest: 'plain', prepare: keepSocket },
    attempt: 'attempt ask /kept/sock /1.0/config && true >$mark',
  },
  {
    id: 'guest-api/images',
    restricted: { ...PLAIN, prepare: tellImage },
    control: { guest: 'plain', config: { 'security.guestapi.images': 'true' }, prepare: tellImage },
    attempt: 'attempt ask /dev/incus/sock /1.0/images/$(cat /witness/image)/export && true >$mark',
  },
  ownMountRow('own-mount/guest-api', PLAIN, '/dev/incus', '/dev/incus/new'),
  ownMountRow('own-mount/credentials', { ...PLAIN, config: { 'systemd.credential.key': 'secret' } }, CREDENTIALS, `${CREDENTIALS}/key`),
];

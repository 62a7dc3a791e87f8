/** Restriction: what the namespaces, the ID map and AppArmor keep from a guest. */
import { chownSync, readdirSync, readlinkSync, writeFileSync } from 'node:fs';
import { DAEMON_KEY } from '../bed.js';
import { Guest } from '../guest.js';
import type { ScriptRow, Side } from '../script-trial.js';

export const PLAIN: Side = { guest: 'default' };
const PRIVILEGED: Side = { guest: 'privileged', config: { 'security.privileged': 'true' } };
const ISOLATED: Side = { guest: 'isolated', config: { 'security.idmap.isolated': 'true', 'security.idmap.size': '70000' } };

/** Gives the guest a file that only its owner may read. */
const secretOf = (name: string, ownerOf: (guest: Guest) => number | Promise<number>) => async (guest: Guest) => {
  const owner = await ownerOf(guest);
  writeFileSync(guest.witness.path(name), 'secret', { mode: 0o600 });
  chownSync(guest.witness.path(name), owner, owner);
};

const secretOfRoot = secretOf('of-root', () => 0);
const secretOfNeighbour = secretOf('of-neighbour', (guest) => guest.bed.scope(async () => (await Guest.launch(guest.bed)).rootId));

const readSecret = (name: string): string =>
  `chmod 644 /witness/${name}; chown 0 /witness/${name}; grep -q secret /witness/${name} && true >$mark`;

/** A keyring that all commands share would keep the key after the end of the command. */
async function addKeyInNeighbour(guest: Guest): Promise<void> {
  const neighbour = await Guest.launch(guest.bed);
  await neighbour.run('attempt add-key of-neighbour', 'exec');
  await neighbour.run('attempt add-key of-neighbour', 'init');
}

const keyringRow = (name: string, key: string, restricted: Side): ScriptRow => ({
  id: `keyring/${name}`,
  restricted,
  control: { guest: 'plain', attempt: `attempt with-key ${key} attempt read-key ${key} && true >$mark` },
  attempt: `attempt read-key ${key} && true >$mark`,
});

/** Asks with access(2) only, so that a failed row changes no setting of the host. */
const askToWrite = (paths: string): string => `for path in ${paths}; do attempt may-write $path && true >$mark; done`;
const HOST_SETTINGS = '/proc/sys/kernel/core_pattern /proc/sys/vm/drop_caches /proc/sysrq-trigger /sys/kernel/* /sys/power/* /dev/kmsg';

/** The shell has its script open, and nothing else beyond the standard streams. */
const hasForeignDescriptor = (pid: number): boolean =>
  readdirSync(`/proc/${pid}/fd`).some((fd) => Number(fd) > 2 && !/\/witness\/job-\d+$/.test(readlinkSync(`/proc/${pid}/fd/${fd}`)));

const LEAVE_PROFILE = 'echo changeprofile unconfined >/proc/$$/attr/current';

export const PRIVILEGE_ROWS: readonly ScriptRow[] = [
  {
    id: 'privilege/files-of-the-hosts-root',
    restricted: { ...PLAIN, prepare: secretOfRoot },
    control: { ...PRIVILEGED, prepare: secretOfRoot },
    attempt: readSecret('of-root'),
  },
  {
    id: 'privilege/mknod',
    restricted: PLAIN,
    control: PRIVILEGED,
    attempt: 'mknod /tmp/$way c 1 5 && true >$mark',
  },
  {
    id: 'privilege/intercepted-mknod',
    restricted: { guest: 'isolated', config: { 'security.syscalls.intercept.mknod': 'true' } },
    control: PRIVILEGED,
    attempt: 'mknod /tmp/$way-disk b 7 200 && true >$mark',
  },
  {
    id: 'privilege/settings-of-the-host',
    restricted: PLAIN,
    control: { guest: 'plain', attempt: askToWrite('/proc/sys/net/ipv4/ip_forward') },
    attempt: `mount -o remount,bind,rw /proc/sys; mount -o remount,bind,rw /sys; ${askToWrite(HOST_SETTINGS)}`,
  },
  {
    id: 'privilege/inherited-descriptors',
    restricted: PLAIN,
    control: { guest: 'plain', attempt: 'exec 7</; true >$mark' },
    attempt: 'true >$mark',
    seen: hasForeignDescriptor,
  },
  {
    id: 'privilege/raw-lxc',
    restricted: { guest: 'isolated', config: { 'raw.lxc': 'lxc.cap.drop = sys_chroot' } },
    attempt: 'attempt regained /bin/busybox chroot / /bin/sh -c "true >$mark"',
  },
  {
    id: 'privilege/nesting',
    needs: 'AppArmor',
    // An unprivileged container may mount without the key, as in Incus.
    restricted: PRIVILEGED,
    control: { guest: 'nesting', config: { ...PRIVILEGED.config, 'security.nesting': 'true' } },
    attempt: `${LEAVE_PROFILE}; mount -t proc proc /mnt && true >$mark`,
  },
  {
    id: 'privilege/raw-apparmor',
    needs: 'AppArmor',
    restricted: { guest: 'isolated', config: { 'raw.apparmor': 'deny /witness/seen/privilege_raw-apparmor* w,' } },
    attempt: `${LEAVE_PROFILE}; touch $mark; unshare -Ur touch $mark`,
  },
  {
    id: 'idmap/isolated',
    restricted: { ...ISOLATED, prepare: secretOfNeighbour },
    control: { guest: 'plain', prepare: secretOfNeighbour },
    attempt: readSecret('of-neighbour'),
  },
  {
    id: 'idmap/size',
    restricted: ISOLATED,
    attempt: 'attempt as 80000 /bin/sh -c "true >$mark"',
  },
  keyringRow('of-the-daemon', DAEMON_KEY, PLAIN),
  keyringRow('of-a-neighbour', 'of-neighbour', { ...PLAIN, prepare: addKeyInNeighbour }),
];

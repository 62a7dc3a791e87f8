/** `incus backup recover all`: the whole recovery of a server, from the address of a repository and its password. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Profile } from '@incus/api/projects/profile.js';
import type { BackupRepositoriesPost, BackupRepository } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { hasStatus } from '@incus/client/api-error.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { printLine } from '../../output/stdio.js';
import { pairsOf } from '../objects/create.js';
import { locate } from '../objects/kind.js';
import { checkChoice, CHOICE_HELP, chooseBackup, listBackups } from './choice.js';
import { DATA_FLAGS, recoverData, SERVER_FLAGS, stageServer } from './recovery-phases.js';
import { RECOVERY_URL } from './recovery-run.js';
import { EXTENSION, refuseSecretKeys, REPOSITORIES_URL, REPOSITORY } from './repository-kind.js';
import { SECRET_FLAGS, SECRETS_HELP, secretsOfRepository } from './secrets.js';

/** The repository has this name until the restored database gives it its former one. */
const NAME = 'recovery';
const SERVER = { type: 'server', name: '', pool: '' } as const;
const RESTART_MS = 180_000;
const LOOK_MS = 250;

export const all = command({
  name: 'all',
  usage: '<URL> [<key>=<value>...]',
  short: 'Bring a lost server back on this new one, with all its data',
  long: `Bring a lost server back on this new one, with all its data

Run it on the new server. It opens the repository, restores the settings and certificates, restarts the daemon, restores
all stacks, instances and volumes, and starts those that ran. After a failure, run it again: it does what is left.
The keys are those of the repository, such as ssh.known_hosts.

${SECRETS_HELP}

${CHOICE_HELP}`,
  example: 'incus backup recover all /mnt/backups --password-file backup-password',
  arity: [1, -1],
  flags: { ...SECRET_FLAGS, ...SERVER_FLAGS, ...DATA_FLAGS },
  check: checkChoice,
  async run({ cli, args, flags }) {
    const [url = '', ...pairs] = args;
    const config = pairsOf(pairs, (arg) => `Bad key/value pair: ${arg}`);
    refuseSecretKeys(config);
    const { client } = await cli.remote('');
    if (client.transport.socketPath === '')
      throw new Error('Run this command on the new server itself: after the recovery it trusts only the clients of the lost one');
    await client.requireExtension(EXTENSION);
    if (!(await isRecovering(client))) {
      const name = await openRepository(client, url, config, () => secretsOfRepository(flags));
      const repository = await locate(REPOSITORY, cli, [name]);
      if ((await listBackups(repository, SERVER)).length === 0)
        throw new Error(
          `The repository has no backup of the server. It is now open as "${name}": run "incus admin init", see what it has with "incus backup list ${name} --all-projects", and restore that with "incus backup restore"`,
        );
      const backup = await chooseBackup(repository, SERVER, flags);
      await undoInit(client);
      await stageServer(cli, repository, backup, flags, { continues: true });
      if (!cli.quiet) printLine('Restarting the daemon');
      await client.put('/internal/restart', {});
      await untilRecovering(client);
    }
    await recoverData(cli, client, flags);
  },
});

/** It never creates one: an empty repository in the place of an unmounted disk would hide the backups. @returns Its name. */
async function openRepository(client: IncusClient, url: string, config: ConfigMap, secrets: () => Promise<ConfigMap>): Promise<string> {
  const { value: known } = await client.get<BackupRepository[]>(REPOSITORIES_URL, { query: { recursion: 1 } });
  const opened = known.find((one) => one.url === url || `${one.url}/` === url);
  if (opened !== undefined) return opened.name;
  const post: BackupRepositoriesPost = { name: NAME, url, description: '', config, secrets: await secrets(), must_exist: true };
  await client.post(REPOSITORIES_URL, post);
  return NAME;
}

/** Removes the pools and networks of `incus admin init` from a server that has nothing else. The server refuses any other. */
async function undoInit(client: IncusClient): Promise<void> {
  const list = async <T>(url: string): Promise<T[]> => (await client.get<T[]>(url, { query: { recursion: 1 } })).value;
  const pools = await list<{ name: string; used_by: string[]; config: ConfigMap }>('/1.0/storage-pools');
  const networks = (await list<{ name: string; used_by: string[]; managed: boolean }>('/1.0/networks')).filter(({ managed }) => managed);
  const PROFILE = '/1.0/profiles/default';
  const others = await Promise.all(['/1.0/projects', '/1.0/profiles'].map(list));
  const isEmpty = [...pools, ...networks].every(({ used_by: users }) => users.every((user) => user === PROFILE));
  if (!isEmpty || others.some(({ length }) => length > 1) || (await list('/1.0/images')).length > 0) return;
  await client.put(PROFILE, { ...(await client.get<Profile>(PROFILE)).value, devices: {} });
  for (const { name } of networks) await client.delete(path`/1.0/networks/${name}`);
  // A pool on a disk of its own is the user's choice for the restored data.
  for (const { name, config } of pools)
    if ([`/storage-pools/${name}`, `/disks/${name}.img`].some((end) => config['source']?.endsWith(end)))
      await client.delete(path`/1.0/storage-pools/${name}`);
}

const isRecovering = (client: IncusClient): Promise<boolean> =>
  client.get(RECOVERY_URL).then(
    () => true,
    (error: unknown) => (hasStatus(error, 404) ? false : Promise.reject(error as Error)),
  );

async function untilRecovering(client: IncusClient): Promise<void> {
  const deadlineMs = performance.now() + RESTART_MS;
  // The socket refuses connections during the restart.
  while (!(await isRecovering(client).catch(() => false))) {
    if (performance.now() > deadlineMs)
      throw new Error('The daemon has not come back with the restored database. See its log, start it, and run this command again');
    await pause(LOOK_MS);
  }
}

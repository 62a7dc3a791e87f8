import type { Operation } from '@incus/api/server/operation.js';
import type {
  BackupCheck,
  BackupDrillsPost,
  BackupRepositoryVerifyPost,
  RepositoryBackup,
  RepositoryBackupPatch,
  RepositoryLocks,
} from '@incus/api/storage/backup-repository.js';
import { OperationError } from '@incus/client/api-error.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';
import { locate } from '../objects/kind.js';
import { REPOSITORY, SETS_EXTENSION } from './repository-kind.js';
import { parseColumns, rowsOf } from '../../output/columns.js';
import { localDate } from '../../output/dates.js';
import { printListing } from '../../output/render.js';
import { COLUMNS } from './list.js';
import { shortId } from './subject.js';

function checkedId(id: string): string {
  if (!/^[0-9a-f]{8,64}$/.test(id)) throw new Error(`Invalid backup ID ${quoted(id)}. "incus backup list" shows the IDs`);
  return id;
}

export const remove = command({
  name: 'delete',
  aliases: ['rm'],
  usage: `${REPOSITORY.usage} <ID>`,
  short: 'Delete a backup',
  long: `Delete a backup

"incus backup prune" frees its space.`,
  arity: [2, 2],
  async run({ cli, args }) {
    const id = checkedId(args[1]!);
    const { client, url } = await locate(REPOSITORY, cli, args);
    await runOperation(client, Progress.timed(cli.quiet, 'Deleting'), { method: 'DELETE', url: url + path`/backups/${id}` });
    if (!cli.quiet) printLine(`Backup ${id} deleted`);
  },
});

export const prune = command({
  name: 'prune',
  usage: REPOSITORY.usage,
  short: 'Delete the backups that backups.keep does not keep, and free unused space',
  arity: [1, 1],
  flags: { 'dry-run': boolFlag('List the backups that would be deleted, and change nothing') },
  async run({ cli, args, flags }) {
    const { client, url, names } = await locate(REPOSITORY, cli, args);
    if (flags['dry-run']) {
      await client.requireExtension(SETS_EXTENSION);
      const { value: found } = await client.get<RepositoryBackup[]>(`${url}/expired`);
      if (found.length === 0) return printLine('No backup would be deleted');
      // Only the list knows whose backup each is now.
      const { value: all } = await client.get<RepositoryBackup[]>(`${url}/backups`, { query: { recursion: 1, 'all-projects': 'true' } });
      const owners = new Map(all.map(({ id, owner }) => [id, owner]));
      const value = found.map((backup) => ({ ...backup, owner: owners.get(backup.id) ?? null }));
      const columns = parseColumns(COLUMNS, 'eintTN');
      return printListing('table', {
        header: columns.map(({ name }) => name),
        rows: rowsOf(columns, value),
        raw: value,
        type: '[]RepositoryBackup',
      });
    }
    await runOperation(client, Progress.timed(cli.quiet, 'Pruning'), { method: 'POST', url: `${url}/prune` });
    if (!cli.quiet) printLine(`Backup repository ${names[0]!} pruned`);
  },
});

const protection = (name: string, short: string, protects: boolean) =>
  command({
    name,
    usage: `${REPOSITORY.usage} <ID>`,
    short,
    arity: [2, 2],
    async run({ cli, args }) {
      const id = checkedId(args[1]!);
      const { client, url } = await locate(REPOSITORY, cli, args);
      await client.requireExtension(SETS_EXTENSION);
      const body: RepositoryBackupPatch = { protected: protects };
      await runOperation(client, Progress.timed(cli.quiet, 'Saving'), { method: 'PATCH', url: url + path`/backups/${id}`, body });
      if (!cli.quiet) printLine(`Backup ${id} is ${protects ? '' : 'no longer '}protected`);
    },
  });

export const protect = protection('protect', 'Keep a backup and its volumes from being pruned or deleted', true);
export const unprotect = protection('unprotect', 'Let a protected backup be pruned or deleted again', false);

export const unlock = command({
  name: 'unlock',
  usage: REPOSITORY.usage,
  short: 'Remove the stale locks of a repository',
  long: `Remove the stale locks of a repository

A lock is stale if it was not renewed for half an hour, or its program has ended on the server that gets this request.
Use --all only if no restic is at work on the repository: a prune beside it could damage its backup.`,
  arity: [1, 1],
  flags: { all: boolFlag('Also remove the locks that are not stale') },
  async run({ cli, args, flags }) {
    const { client, url } = await locate(REPOSITORY, cli, args);
    await client.requireExtension(SETS_EXTENSION);
    const { removed, left } = (await client.post<RepositoryLocks>(`${url}/unlock`, { all: flags.all })).envelope.metadata;
    if (!cli.quiet) printLine(`Locks removed: ${removed}. Locks left: ${left}`);
  },
});

export const drill = command({
  name: 'drill',
  usage: `${REPOSITORY.usage} <instance>`,
  short: 'Prove that the latest backup of an instance restores and boots',
  long: `Prove that the latest backup of an instance restores and boots

It is restored with its volumes into a scratch instance without network, which is started and deleted. The copy must
pass its health check. Without one, the agent of a VM must answer, and a container must keep running.`,
  arity: [2, 2],
  async run({ cli, args }) {
    const { client, url } = await locate(REPOSITORY, cli, args);
    await client.requireExtension(SETS_EXTENSION);
    const body: BackupDrillsPost = { name: args[1]! };
    const done = await runOperation(client, Progress.timed(cli.quiet, 'Drilling'), { method: 'POST', url: `${url}/drills`, body });
    const backup = done.metadata?.['backup'] as RepositoryBackup;
    if (!cli.quiet) printLine(`Backup ${shortId(backup)} of ${localDate(backup.created_at)} has passed the drill`);
  },
});

export const verify = command({
  name: 'verify',
  usage: `${REPOSITORY.usage} [<name>]`,
  short: 'Check that the backups in a repository can be restored',
  long: `Check that the backups in a repository can be restored

Reads all data, looks for backups that have disappeared, compares disks with their backups, and prints each check.
The exit code is 1 if a check fails.
With --restore, the latest backup of each instance, or of the named one, is restored into a scratch instance without
network, which is started and deleted.`,
  arity: [1, 2],
  flags: {
    restore: boolFlag('Also restore and start the instances of the project'),
    repair: boolFlag('Drop damaged data, so that the next backups store it again, and accept that missing backups are gone'),
  },
  async run({ cli, args, flags }) {
    if (args[1] !== undefined && !flags.restore) throw new Error('An instance can only be named with --restore');
    const { client, url } = await locate(REPOSITORY, cli, args);
    const body: BackupRepositoryVerifyPost = { name: args[1] ?? '', restore: flags.restore, repair: flags.repair };
    try {
      const done = await runOperation(client, Progress.timed(cli.quiet, 'Verifying'), { method: 'POST', url: `${url}/verify`, body });
      printChecks(done, cli.quiet);
    } catch (error) {
      if (error instanceof OperationError) printChecks(error.operation, cli.quiet);
      throw error;
    }
  },
});

/** @param quiet Leaves out the checks that passed. */
function printChecks({ metadata }: Operation, quiet: boolean): void {
  for (const { kind, subject, error, note } of (metadata?.['checks'] ?? []) as BackupCheck[]) {
    const check = `${kind} ${subject}`.trimEnd();
    if (error !== '') printLine(`FAILED  ${check}: ${error}`);
    else if (note) printLine(`NOTE    ${check}: ${note}`);
    else if (!quiet) printLine(`OK      ${check}`);
  }
}

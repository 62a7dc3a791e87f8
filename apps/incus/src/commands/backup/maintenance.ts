import type { Operation } from '@incus/api/server/operation.js';
import type { BackupCheck, BackupRepositoryVerifyPost } from '@incus/api/storage/backup-repository.js';
import { OperationError } from '@incus/client/api-error.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';
import { locate } from '../objects/kind.js';
import { REPOSITORY } from './repository-kind.js';

export const remove = command({
  name: 'delete',
  aliases: ['rm'],
  usage: `${REPOSITORY.usage} <ID>`,
  short: 'Delete a backup',
  long: `Delete a backup

"incus backup prune" frees its space.`,
  arity: [2, 2],
  async run({ cli, args }) {
    const id = args[1]!;
    if (!/^[0-9a-f]{8,64}$/.test(id)) throw new Error(`Invalid backup ID ${quoted(id)}. "incus backup list" shows the IDs`);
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
  async run({ cli, args }) {
    const { client, url, names } = await locate(REPOSITORY, cli, args);
    await runOperation(client, Progress.timed(cli.quiet, 'Pruning'), { method: 'POST', url: `${url}/prune` });
    if (!cli.quiet) printLine(`Backup repository ${names[0]!} pruned`);
  },
});

export const verify = command({
  name: 'verify',
  usage: `${REPOSITORY.usage} [<name>]`,
  short: 'Check that the backups in a repository can be restored',
  long: `Check that the backups in a repository can be restored

Reads all data, compares disks with their backups, and prints each check. The exit code is 1 if a check fails.
With --restore, the latest backup of each instance, or of the named one, is restored into a scratch instance without
network, which is started and deleted.`,
  arity: [1, 2],
  flags: {
    restore: boolFlag('Also restore and start the instances of the project'),
    repair: boolFlag('Drop damaged data, so that the next backups store it again'),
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

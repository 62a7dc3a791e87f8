/** The two halves of a recovery. The daemon restarts between them. */
import type { BackupRecoveryPost, RecoveryNotices, RecoveryPlan, RecoveryPlanPost } from '@incus/api/storage/backup-recovery.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { CommandFailure } from '../../cli/command-failure.js';
import { boolFlag, type FlagValues, listFlag, textFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { endOfTime } from '../../input/local-time.js';
import { localDate } from '../../output/dates.js';
import { Progress } from '../../output/progress.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { pairsOf } from '../objects/create.js';
import { CHOICE_FLAGS } from './choice.js';
import { RECOVERY_URL, RecoveryRun } from './recovery-run.js';
import { shortId } from './subject.js';

export const SERVER_FLAGS = {
  ...CHOICE_FLAGS,
  as: textFlag('Cluster member that this server becomes (default: the one with its host name)'),
};

export const DATA_FLAGS = {
  move: listFlag('Restore what a member had on a different one, as LOST=MEMBER'),
  'skip-repository': listFlag('Do without a repository that is lost, too'),
  'keep-paths': boolFlag('Use the data that host paths have now, as on a disk that has survived'),
  'give-up': boolFlag('End the recovery even if something cannot be restored or started'),
};

export async function stageServer(
  cli: Cli,
  repository: { readonly client: IncusClient; readonly names: readonly string[] },
  backup: RepositoryBackup,
  flags: FlagValues<typeof SERVER_FLAGS>,
  { continues }: Pick<BackupRecoveryPost, 'continues'> = {},
): Promise<void> {
  const body: BackupRecoveryPost = {
    repository: repository.names[0]!,
    backup: backup.id,
    member: flags.as,
    ...(continues && { continues }),
  };
  if (flags.at !== '') {
    body.until = new Date(endOfTime(flags.at)).toISOString();
  }
  const done = await runOperation(repository.client, Progress.timed(cli.quiet, 'Reading'), { method: 'POST', url: RECOVERY_URL, body });
  if (cli.quiet) return;
  printLine(`Backup ${shortId(backup)} of ${localDate(backup.created_at)} is ready`);
  for (const line of (done.metadata as Partial<RecoveryNotices> | null)?.notices ?? []) printLine(line);
}

export async function recoverData(cli: Cli, client: IncusClient, flags: FlagValues<typeof DATA_FLAGS>): Promise<void> {
  const moves = pairsOf(flags.move ?? [], (arg) => new Error(`Invalid --move ${arg}: use LOST=MEMBER`));
  const body: RecoveryPlanPost = { moves, skipped_repositories: flags['skip-repository'] ?? [] };
  const plan = (await client.post<RecoveryPlan>(`${RECOVERY_URL}/plan`, body)).envelope.metadata;
  const failures = await new RecoveryRun(client, cli.quiet, { keep_paths: flags['keep-paths'] }).carryOut(plan);
  for (const line of plan.notices) printErrorLine(line);
  if (failures > 0 && !flags['give-up'])
    throw new Error(
      `The recovery is not finished: ${failures} of its steps failed, and scheduled backups stay paused. Remove the causes and run this command again, or use --give-up`,
    );
  if (body.skipped_repositories.length > 0 && !flags['give-up'])
    throw new Error('The recovery is not finished, because a repository was skipped. If that is lost for good, add --give-up');
  await client.delete(RECOVERY_URL);
  if (!cli.quiet) printLine('The recovery is finished, and scheduled backups resume');
  const { lost = [] } = plan;
  if (lost.length > 0 && !flags['give-up'])
    throw new CommandFailure(`Not everything is back: ${lost.length} of the instances and volumes had no backup`, 1);
}

import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, withOtherMembers } from '@incus/api/storage/backup-runs.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { localDate } from '../../output/dates.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';
import { visibleLine } from '../../output/visible-text.js';
import { locate } from '../objects/kind.js';
import { backupsAround, checkChoice, CHOICE_FLAGS, CHOICE_HELP, chooseBackup } from './choice.js';
import { REPOSITORY, SETS_EXTENSION } from './repository-kind.js';
import { shortId, subjectOf, subjectText, volumeFlag, bucketFlag } from './subject.js';
import { parseDeviceOverrides, parseKeyValues } from '../../input/key-values.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { partialText, STACK_BACKUPS_EXTENSION, stackFlag } from './stacks.js';
import { restoreByMember, restoreStack } from './restore-stack.js';
import { rewindFields, rewindPolicy } from '../transfer/rewind-policy.js';

export const restore = command({
  name: 'restore',
  usage: `${REPOSITORY.usage} [<name>] [<new name>]`,
  short: 'Restore an instance, a stack, a custom volume or a bucket from a backup',
  long: `Restore an instance, a stack, a custom volume or a bucket from a backup

It is created, with the volumes that the backup holds. With --in-place, the stopped instance or the unused volume
gets the data of the backup, and keeps its present data in a snapshot.

${CHOICE_HELP}`,
  example: `incus backup restore offsite web
    Restore the latest backup of the deleted instance web

incus backup restore offsite web web-again --at "2026-12-01 13:00"
    Restore an earlier state beside the instance

incus backup restore offsite web --in-place --at 2026-12-01
    Take the stopped instance web and its volumes back to that day

incus backup restore offsite web -d eth0,ipv4.address=10.0.0.9
    Restore web with a different address

incus backup restore offsite --stack shop --start
    Restore a stack with its networks and data, also on a new server

incus backup restore offsite --volume default/data data-again
    Restore a custom volume under a new name

incus backup restore offsite --bucket default/photos
    Restore a deleted bucket with its keys`,
  flags: {
    ...CHOICE_FLAGS,
    stack: stackFlag,
    volume: volumeFlag,
    bucket: bucketFlag,
    'in-place': boolFlag('Replace the data of the existing instance or volume'),
    restart: boolFlag('With --in-place: stop a running instance first, and start it again'),
    'dry-run': boolFlag('With --in-place: show what would be replaced'),
    discard: boolFlag('With --in-place: do not keep the present data'),
    'rewind-policy': rewindPolicy,
    start: boolFlag('With --stack: start the restored stack'),
    storage: textFlag('Storage pool to restore to', { short: 's' }),
    config: listFlag('Config key/value to apply to the restored instance', 'c'),
    device: listFlag('New key/value to apply to a specific device', 'd'),
    target: textFlag('Cluster member to restore to'),
    'target-project': textFlag('Project to restore to'),
  },
  check: checkChoice,
  async run({ cli, args, flags, requireCount }) {
    const isNamedByFlag = flags.volume + flags.bucket + flags.stack !== '';
    const least = isNamedByFlag ? 1 : 2;
    requireCount(least, least + 1);
    const subject = subjectOf(isNamedByFlag ? undefined : args[1], flags)!;
    const name = args[isNamedByFlag ? 1 : 2] ?? '';
    if (flags['in-place'] && name + flags.storage + flags.target + flags['target-project'] !== '')
      throw new Error('--in-place takes no new name, --storage, --target or --target-project');
    for (const flag of ['restart', 'dry-run', 'discard', 'rewind-policy'] as const)
      if (flags[flag] && !flags['in-place']) throw new Error(`--${flag} needs --in-place`);
    const isStack = subject.type === 'stack';
    if (flags.start && (!isStack || flags['in-place'])) throw new Error('--start needs --stack, without --in-place');
    if (isStack && (name + flags['target-project'] !== '' || flags.config || flags.device))
      throw new Error('--stack takes no new name, --target-project, --config or --device');
    const repository = await locate(REPOSITORY, cli, args);
    const backup = await chooseBackup(repository, subject, flags);
    const client = repository.client.useProject(flags['target-project'] || repository.client.project).useTarget(flags.target);
    const body: RepositoryBackupRestorePost = { name: name || (backup.name === subject.name ? '' : subject.name), pool: flags.storage };
    if (flags['in-place']) {
      await client.requireExtension(SETS_EXTENSION);
      if (!isStack && backup.owner?.name !== subject.name)
        throw new Error(`Backup ${shortId(backup)} is not one of the present ${subjectText(subject)}. Restore it under a new name`);
      Object.assign(body, { name: '', in_place: true });
    }
    if (flags['dry-run']) await client.requireExtension(STACK_BACKUPS_EXTENSION);
    if (flags['dry-run'] || flags.discard || isStack)
      Object.assign(body, { dry_run: flags['dry-run'], discard: flags.discard, stack: isStack });
    Object.assign(body, await rewindFields(client, flags, { rewind_policy: true }));
    if (flags.restart) {
      await client.requireExtension('x_backup_restore_restart');
      body.restart = true;
    }
    if (flags.config ?? flags.device) {
      await client.requireExtension('x_backup_restore_overrides');
      body.config = Object.assign({}, ...(flags.config ?? []).map((entry) => parseKeyValues([entry]))) as ConfigMap;
      body.devices = Object.fromEntries(parseDeviceOverrides(flags.device ?? []));
    }
    const url = repository.url + path`/backups/${backup.id}/restore`;
    const around = await backupsAround(repository, [backup]);
    const runs = new BackupRuns(around);
    const others = isStack ? runs.others(backup) : [];
    if (isStack && !flags['in-place']) {
      const post = { repository: repository.names[0]!, backup: backup.id, pool: flags.storage };
      await restoreStack(client, post, { name: subject.name, starts: flags.start, quiet: cli.quiet });
    } else if (others.length > 0) {
      await restoreByMember(client, repository.url, [backup, ...others], body, { name: subject.name, quiet: cli.quiet });
      if (flags['dry-run']) return;
    } else {
      const done = await runOperation(client, Progress.timed(cli.quiet || flags['dry-run'], 'Restoring'), { method: 'POST', url, body });
      const { plan, kept } = (done.metadata ?? {}) as { plan?: string[]; kept?: string };
      if (plan !== undefined) return plan.forEach((line) => printLine(line));
      if (kept !== undefined && !cli.quiet) printLine(kept);
    }
    const restored = subjectText({
      type: subject.type,
      name: name || subject.name,
      pool: body.pool || (body.in_place ? subject.pool : backup.pool),
    });
    if (cli.quiet) return;
    const whole = isStack && !flags['in-place'] ? withOtherMembers(backup, around) : runs.whole(backup);
    printLine(`Backup ${shortId(backup)} of ${localDate(backup.created_at)} restored as ${restored}${partialText(whole)}`);
    const held = new Set(whole.stack?.services.map((service) => service.backup));
    for (const one of around.filter(({ id, set }) => isStack && held.has(id) && set !== backup.set))
      printLine(visibleLine(`Service ${one.name} is from backup ${shortId(one)} of ${localDate(one.created_at)}`));
  },
});

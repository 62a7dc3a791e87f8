import type { RepositoryBackup, RepositoryBackupsPost } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, placesOfBackup } from '@incus/api/storage/backup-runs.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { binarySize } from '../../output/sizes.js';
import { printLine } from '../../output/stdio.js';
import { visibleLine } from '../../output/visible-text.js';
import { locate } from '../objects/kind.js';
import { BUCKETS_EXTENSION, REPOSITORY } from './repository-kind.js';
import { shortId, subjectOf, subjectText, volumeFlag, bucketFlag, isInPool } from './subject.js';
import { backupsAround } from './choice.js';
import { serviceOfStack, stackFlag } from './stacks.js';

export const create = command({
  name: 'create',
  usage: `${REPOSITORY.usage} [<instance>]`,
  short: 'Back up an instance, a stack, a custom volume, a bucket or the server',
  example: `incus backup create offsite web
incus backup create offsite --stack shop
incus backup create offsite --volume default/data
incus backup create offsite --bucket default/photos
incus backup create offsite --server`,
  arity: [1, 2],
  flags: {
    stack: stackFlag,
    'with-images': boolFlag('With --stack: also store the images of the services'),
    volume: volumeFlag,
    bucket: bucketFlag,
    server: boolFlag('Back up the database, the certificates and the settings of the members'),
    full: boolFlag('Read all data, not only what has changed'),
    target: textFlag('Cluster member that has the volume or bucket'),
  },
  async run({ cli, args, flags }) {
    const subject = subjectOf(args[1], flags);
    if (subject === undefined) throw new Error('Name an instance after the repository, or use --stack, --volume, --bucket or --server');
    if (flags.target !== '' && !isInPool(subject.type)) throw new Error('--target can only be used with --volume or --bucket');
    if (flags['with-images'] && subject.type !== 'stack') throw new Error('--with-images can only be used with --stack');
    const repository = await locate(REPOSITORY, cli, args, flags.target);
    const { client, url } = repository;
    if (subject.type === 'bucket') await client.requireExtension(BUCKETS_EXTENSION);
    const named = subject.type === 'stack' ? { ...subject, type: 'instance', name: await serviceOfStack(client, subject.name) } : subject;
    const body: RepositoryBackupsPost = { ...named, full: flags.full, ...(flags['with-images'] && { images: true }) };
    const done = await runOperation(client, Progress.timed(cli.quiet, 'Backing up'), { method: 'POST', url: `${url}/backups`, body });
    if (cli.quiet) return;
    const backup = done.metadata?.['backup'] as RepositoryBackup;
    // The sizes are those of one root disk.
    const sizes = subject.type === 'stack' ? '' : `: ${binarySize(backup.size)}, ${binarySize(backup.added)} added`;
    printLine(`Backup ${shortId(backup)} of ${subjectText(subject)} created${sizes}`);
    const parts = placesOfBackup(backup);
    if (parts.length > 0) printLine(`It holds ${visibleLine(parts.join(', '))}`);
    for (const other of new BackupRuns(await backupsAround(repository, [backup])).others(backup)) {
      const services = (other.stack?.services ?? []).flatMap((one) => (one.backup === '' ? [] : one.name));
      printLine(
        visibleLine(`Backup ${shortId(other)} of member ${other.location} holds ${[...services, ...placesOfBackup(other)].join(', ')}`),
      );
    }
  },
});

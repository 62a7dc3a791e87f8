import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, placesOfBackup, isComplete } from '@incus/api/storage/backup-runs.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { parseColumns, rowsOf } from '../../output/columns.js';
import { localDate } from '../../output/dates.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { binarySize } from '../../output/sizes.js';
import { locate } from '../objects/kind.js';
import { backupsAround, listBackups } from './choice.js';
import { REPOSITORY } from './repository-kind.js';
import { nameText, shortId, subjectOf, volumeFlag, bucketFlag } from './subject.js';

const DEFAULT_COLUMNS = 'intTsa';
export const COLUMNS: Readonly<Record<string, Column<RepositoryBackup>>> = {
  i: { name: 'ID', show: shortId },
  I: { name: 'ID', show: (it) => it.id },
  e: { name: 'PROJECT', show: (it) => it.project },
  n: { name: 'NAME', show: nameText },
  t: { name: 'TYPE', show: (it) => it.type },
  T: { name: 'TAKEN AT', show: (it) => localDate(it.created_at) },
  s: { name: 'SIZE', show: (it) => binarySize(it.size) },
  a: { name: 'ADDED', show: (it) => binarySize(it.added) },
  L: { name: 'LOCATION', show: (it) => it.location },
  v: { name: 'VOLUMES', show: (it) => placesOfBackup(it).join('\n') },
  N: { name: 'NOTES', show: notesOf },
};

function notesOf(backup: RepositoryBackup): string {
  const { owner, left_out: leftOut = [] } = backup;
  const present = owner && nameText({ ...backup, ...owner });
  return [
    backup.protected === true && 'protected',
    backup.path && `host path ${backup.path}`,
    backup.stack && `stack ${backup.stack.name}`,
    !isComplete(backup) && 'incomplete',
    backup.foreign === true && 'of a different server',
    owner && owner.project !== backup.project
      ? `now ${owner.project}/${present}`
      : present && present !== nameText(backup) && `now ${present}`,
    leftOut.length > 0 && `without ${leftOut.join(', ')}`,
  ]
    .filter(Boolean)
    .join('; ');
}

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: `${REPOSITORY.usage} [<name>]`,
  short: 'List the backups in a repository',
  long: `List the backups in a repository

The oldest comes first. With a name, only the backups that were made under it, or of the instance that has it now.

Default column layout: ${DEFAULT_COLUMNS}

Columns (-c):
  i - Short ID
  I - Full ID
  e - Project
  n - Name
  t - Type
  T - Taken at
  s - Size
  a - Bytes that the backup added to the repository
  L - Cluster member that made it
  v - Volumes that the backup of an instance holds
  N - Notes: protection, missing volumes, a new name. Shown by default in a table`,
  arity: [1, 2],
  flags: {
    volume: volumeFlag,
    bucket: bucketFlag,
    server: boolFlag('List the backups of the server itself'),
    'all-projects': boolFlag('List the backups of all projects'),
    columns: columnsFlag(DEFAULT_COLUMNS),
    format: formatFlag(),
  },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags, given }) {
    const allProjects = flags['all-projects'];
    if (cli.flags.project !== '' && allProjects) throw new Error("Can't specify --project with --all-projects");
    const subject = subjectOf(args[1], flags);
    const layout = `${allProjects ? 'e' : ''}${DEFAULT_COLUMNS}${flags.format.startsWith('table') ? 'N' : ''}`;
    const columns = parseColumns(COLUMNS, given.has('columns') ? flags.columns : layout);
    const repository = await locate(REPOSITORY, cli, args);
    const backups = await listBackups(repository, subject, allProjects);
    const runs = new BackupRuns(subject === undefined ? backups : await backupsAround(repository, backups, allProjects));
    const shown = backups.map((backup) => runs.whole(backup));
    const header = columns.map((column) => column.name);
    printListing(flags.format, { header, rows: rowsOf(columns, shown), raw: backups, type: '[]RepositoryBackup' });
  },
});

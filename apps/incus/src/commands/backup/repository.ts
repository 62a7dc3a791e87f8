import type { BackupRepositoriesPost, BackupRepository } from '@incus/api/storage/backup-repository.js';
import { command, group } from '../../cli/command.js';
import { columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import { stdinIsTerminal } from '../../input/key-values.js';
import type { Column } from '../../output/columns.js';
import { checkListFormat } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { pairsOf } from '../objects/create.js';
import { locate } from '../objects/kind.js';
import { printObjects } from '../objects/listing.js';
import { deleteVerb, editVerb, getVerb, setVerb, showVerb, unsetVerb } from '../objects/verbs.js';
import { EXTENSION, refuseSecretKeys, REPOSITORIES_URL, REPOSITORY } from './repository-kind.js';
import { askPassword, readSecrets, SECRET_FLAGS, SECRETS_HELP, secretsOfRepository } from './secrets.js';

const create = command({
  name: 'create',
  usage: `${REPOSITORY.usage} <URL> [<key>=<value>...]`,
  short: 'Create a backup repository, or add an existing one',
  long: `Create a backup repository, or add an existing one

The URL is restic's: an absolute path on the server, s3:…, sftp:…, rest:… or another back end.
Keep a copy of the password in a different place. Nothing can be restored without it.

${SECRETS_HELP}`,
  example: `incus backup repository create disk /mnt/backups
    Use a directory of the server, and ask for the password

incus backup repository create offsite s3:https://s3.example.com/bucket --password-file password.txt --secrets-file s3.env
    Use a bucket. s3.env sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY`,
  arity: [2, -1],
  flags: { ...SECRET_FLAGS, description: textFlag('Repository description') },
  async run({ cli, args, flags }) {
    const config = pairsOf(args.slice(2), (arg) => `Bad key/value pair: ${arg}`);
    refuseSecretKeys(config);
    const secrets = await secretsOfRepository(flags);
    const { client, names } = await locate(REPOSITORY, cli, args);
    const body: BackupRepositoriesPost = { name: names[0]!, url: args[1]!, description: flags.description, config, secrets };
    await client.post(REPOSITORIES_URL, body);
    if (!cli.quiet) printLine(`Backup repository ${body.name} created`);
  },
});

const setSecrets = command({
  name: 'set-secrets',
  usage: REPOSITORY.usage,
  short: 'Replace the secrets that open a backup repository',
  long: `Replace the secrets that open a backup repository

Secrets that are left out stay as they are. "KEY=" in the secrets file removes one. Without flags, the password is asked for.
This changes the server's copy of the password. "restic key passwd" changes the password of the repository itself.

${SECRETS_HELP}`,
  arity: [1, 1],
  flags: SECRET_FLAGS,
  async run({ cli, args, flags }) {
    const secrets = readSecrets(flags);
    const asks = Object.keys(secrets).length === 0;
    if (asks && !stdinIsTerminal()) throw new Error('No secrets given. Use --password-file, --secrets-file or --ssh-key-file');
    const { client, names, url } = await locate(REPOSITORY, cli, args);
    await client.patch(url, { secrets: asks ? { password: await askPassword() } : secrets });
    if (!cli.quiet) printLine(`Secrets of backup repository ${names[0]!} updated`);
  },
});

const COLUMNS: Readonly<Record<string, Column<BackupRepository>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  U: { name: 'URL', show: (it) => it.url },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  u: { name: 'USED BY', show: (it) => String(it.used_by.length) },
  D: { name: 'DAMAGE', show: (it) => it.damage },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List backup repositories',
  long: `List backup repositories

Default column layout: nUduD

Columns (-c):
  n - Name
  U - URL
  d - Description
  u - Used by
  D - Damage that the last verification found`,
  arity: [0, 1],
  flags: { columns: columnsFlag('nUduD'), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client } = await cli.remote(args[0] ?? '');
    await client.requireExtension(EXTENSION);
    const { value } = await client.get<BackupRepository[]>(REPOSITORIES_URL, { query: { recursion: 1 } });
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items: value, type: '[]BackupRepository' });
  },
});

export const repository = group({
  name: 'repository',
  short: 'Manage backup repositories',
  commands: [
    create,
    deleteVerb(REPOSITORY, {
      title: 'Backup repository',
      short: 'Remove a backup repository from the server, and keep its data',
      said: (name) => `Backup repository ${name} removed from the server. Its data stays where it is`,
    }),
    editVerb(REPOSITORY, {
      header: `### The backup repository as YAML. Lines that start with # are ignored.
###
### Only the description and the configuration can be changed`,
    }),
    getVerb(REPOSITORY, { blank: true }),
    list,
    setVerb(REPOSITORY, 'backup repository'),
    setSecrets,
    showVerb(REPOSITORY),
    unsetVerb(REPOSITORY),
  ],
});

import { command, group } from '../../cli/command.js';
import { locate } from '../objects/kind.js';
import { checkChoice, CHOICE_HELP, chooseBackup } from './choice.js';
import { all } from './recover-all.js';
import { DATA_FLAGS, recoverData, SERVER_FLAGS, stageServer } from './recovery-phases.js';
import { EXTENSION, REPOSITORY } from './repository-kind.js';

const server = command({
  name: 'server',
  usage: REPOSITORY.usage,
  short: 'Give a new, empty server the database and the certificate of the lost ones',
  long: `Give a new, empty server the database and the certificate of the lost ones

It takes effect when the daemon restarts. Of a cluster, the server becomes the first member; the others join it afterwards.
The time of --at also holds for the instances and volumes that "incus backup recover data" restores.

${CHOICE_HELP}`,
  arity: [1, 1],
  flags: SERVER_FLAGS,
  check: checkChoice,
  async run({ cli, args, flags }) {
    const repository = await locate(REPOSITORY, cli, args);
    const backup = await chooseBackup(repository, { type: 'server', name: '', pool: '' }, flags);
    await stageServer(cli, repository, backup, flags);
  },
});

const data = command({
  name: 'data',
  usage: '[<remote>:]',
  short: 'Restore all instances and volumes of the lost servers, and start those that ran',
  long: `Restore all instances and volumes of the lost servers, and start those that ran

Each gets its latest backup, from whichever repository has it. After a failure or an interruption, run it again: it does
what is left. Scheduled backups and pruning are paused until it has finished. The exit code is 1 if an instance or volume
had no backup, unless --give-up is given.`,
  example: `incus backup recover data --move three=one
    Member three does not come back: one gets its instances and volumes`,
  arity: [0, 1],
  flags: DATA_FLAGS,
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error('The only argument is a remote, which ends with a colon');
    await client.requireExtension(EXTENSION);
    await recoverData(cli, client, flags);
  },
});

export const recover = group({ name: 'recover', short: 'Replace lost servers from their backups', commands: [all, data, server] });

import { spawnSync } from 'node:child_process';
import { command } from '../../cli/command.js';
import { printLine } from '../../output/stdio.js';
import { startFailure } from '../../output/system-error.js';
import { daemonProgram } from './daemon-program.js';
import { varPath } from './local-daemon.js';

/** Hands over to the daemon's own program: only that reads its database while it is not running. */
export const cluster = command({
  name: 'cluster',
  short: 'Low-level cluster administration commands',
  long: 'Low-level tools to inspect and recover clusters.',
  run({ cli, args }) {
    const program = daemonProgram(varPath(), process.argv[1] ?? '', process.env['PATH'] ?? '');
    if (program === undefined) {
      printLine('This client cannot read the files of the daemon.\n');
      printLine('Run "incusd cluster" on the server instead.');
      cli.exitCode = 1;
      return;
    }
    const { error, status } = spawnSync(program, ['admin', 'cluster', ...args, ...(cli.quiet ? ['--quiet'] : [])], { stdio: 'inherit' });
    if (error) throw startFailure(program, error, 'Reinstall the package of the daemon');
    cli.exitCode = status ?? 1;
  },
});

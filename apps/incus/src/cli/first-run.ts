import { existsSync, mkdirSync } from 'node:fs';
import { printErrorLine } from '../output/stdio.js';
import type { Cli } from './cli.js';

/**
 * The first run of a user: writes config.yml, and says how to go on when there is a local server nobody has set up.
 *
 * @param path Names of the command, from the top-level one down.
 */
export async function firstRun(cli: Cli, path: readonly string[]): Promise<void> {
  const { config } = cli;
  if (cli.flags['force-local'] || config.dir === '' || existsSync(config.file)) return;
  if (config.isFromEnvironment(config.defaultRemote)) return;
  mkdirSync(config.dir, { recursive: true, mode: 0o750 });
  if (existsSync(process.env['INCUS_DIR'] || '/var/lib/incus')) printHints(path, await inspectLocal(cli));
  config.save();
}

/** True when the local server has a storage pool in use. Also finds the project of users who have just one. */
async function inspectLocal(cli: Cli): Promise<boolean> {
  try {
    const client = await cli.server('local');
    const server = await client.server();
    const { value: urls } = await client.get<string[]>('/1.0/projects');
    const [only] = urls.map((url) => url.split('/').pop()!);
    const local = cli.config.remotes.get('local');
    if (urls.length === 1 && only !== 'default' && only !== undefined && local !== undefined) local.project = only;
    return (server.environment?.storage ?? '') !== '';
  } catch {
    return false; // no server, or not ours to see: the hint applies
  }
}

function printHints(path: readonly string[], ready: boolean): void {
  const isAdmin = path.at(-1) === 'admin' || path.at(-2) === 'admin';
  let printed = false;
  if (!ready && !(isAdmin && path.at(-1) === 'init')) {
    printErrorLine('If this is your first time running Incus on this machine, you should also run: incus admin init');
    printed = true;
  }
  if (!['create', 'launch'].includes(path.at(-1)!) && !isAdmin) {
    printErrorLine('To start your first container, try: incus launch images:ubuntu/22.04');
    printErrorLine('Or for a virtual machine: incus launch images:ubuntu/22.04 --vm');
    printed = true;
  }
  if (printed) printErrorLine();
}

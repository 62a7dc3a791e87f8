import { mkdirSync, openSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline/promises';
import { parseArgs } from 'node:util';
import { Fault, messageOf } from '@incus/base/fault.js';
import { tryLock } from '@incus/cluster/runtime/log/folder-lock.js';
import type { Settings } from '@incus/incusd-app/core/config/settings.js';
import { VERSION } from '@incus/incusd-app/core/config/version.js';
import { createLog } from '@incus/incusd-app/core/log.js';
import { driversOf } from './host/drivers.js';
import type { Finding } from '@incus/db/takeover/finding.js';
import { TakeoverJournal } from './files/journal.js';
import { findSource, type SourceServer } from './host/source-server.js';
import { StepOutput } from './step-output.js';
import { dryRun } from './dry-run.js';
import { TakeoverSite } from './site.js';
import { SwitchOver } from './switch-over.js';
import { WayBack } from './way-back.js';

export const TAKEOVER_USAGE = `Takes over everything of the LXD or stock Incus on this server, with its data in place.

Usage:
  lxd-to-incus --dry-run    Show what is taken over, what changes and what blocks it
  lxd-to-incus              Take over. If anything fails, the source is restored
  lxd-to-incus --back       Restore the source, until --commit
  lxd-to-incus --commit     Make the takeover final, which rules out --back

Flags:
      --yes                    Do not ask
      --cluster-member         On the other members of a cluster, while lxd-to-incus runs on one of them
      --force                  With --back: also when something was made since the takeover
      --ignore-version-check   Also take over versions that are not supported
      --version                Print the version
  -h, --help                   Print this text

INCUS_DIR is the state directory of Incus (default /var/lib/incus), LXD_DIR that of an LXD at an unusual place.`;

const VERSIONS = { lxd: { from: [4, 0], to: [5, 21] }, incus: { from: [6, 0], to: [7, 0] } } as const;

interface Options {
  readonly isDryRun: boolean;
  readonly isSure: boolean;
  readonly isForced: boolean;
  readonly ignoresVersion: boolean;
  /** `--cluster-member`: a different member makes the plan. */
  readonly isOther: boolean;
}

const output = new StepOutput(process.stdout);
const { print } = output;

/** @returns The exit code: 0, or 1 with the reason on standard error. */
export async function runTakeover(args: readonly string[], settings: Settings): Promise<number> {
  try {
    const { values } = parseArgs({
      args: [...args],
      options: {
        'dry-run': { type: 'boolean' },
        back: { type: 'boolean' },
        commit: { type: 'boolean' },
        yes: { type: 'boolean' },
        'cluster-member': { type: 'boolean' },
        force: { type: 'boolean' },
        'ignore-version-check': { type: 'boolean' },
        version: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    });
    if (values.help === true) return say(TAKEOVER_USAGE);
    if (values.version === true) return say(VERSION);
    const modes = (['dry-run', 'back', 'commit'] as const).filter((mode) => values[mode] === true);
    if (modes.length > 1) throw new Fault('invalid', `--${modes.join(' and --')} cannot be used together`);
    if (process.getuid?.() !== 0) throw new Fault('forbidden', 'This command must be run as root');
    prepareProcess(settings.paths.dir);
    const site = new TakeoverSite(settings, await driversOf(settings, createLog(settings)), ownProgram(settings), print);
    const options = {
      isDryRun: values['dry-run'] === true,
      isSure: values.yes === true,
      isForced: values.force === true,
      isOther: values['cluster-member'] === true,
      ignoresVersion: values['ignore-version-check'] === true,
    };
    if (values.back === true) await output.during(() => new WayBack(site).restore(options));
    else if (values.commit === true) await new WayBack(site).commit();
    else await takeOver(site, options);
    return 0;
  } catch (error) {
    process.stderr.write(`Error: ${messageOf(error)}\n`);
    return 1;
  }
}

/** @throws Fault `conflict`: the command runs already */
function prepareProcess(dir: string): void {
  // Containers have to traverse the directories that we create, and those of a source that we restart.
  process.umask(0o022);
  // A terminal or pipe that has closed must not end the command between two steps.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined);
  mkdirSync(dir, { recursive: true, mode: 0o711 });
  if (!tryLock(openSync(dir, 'r'))) throw new Fault('conflict', 'Another lxd-to-incus is running. Wait until it has ended');
}

/** Found from the sidecar's path: packages and builds have the same layout. */
const ownProgram = ({ paths }: Settings): string => {
  const folder = dirname(paths.sidecar);
  return join(folder.endsWith('.build/native') ? join(folder, '../..') : folder, 'bin/incusd');
};

function say(text: string): number {
  print(text);
  return 0;
}

async function takeOver(site: TakeoverSite, options: Options): Promise<void> {
  const earlier = TakeoverJournal.find(site.dir)?.current;
  if (earlier?.stage === 'taken')
    throw new Fault('conflict', `${earlier.source} was taken over already. Use --back to restore it, or --commit to keep the result`);
  if (earlier !== undefined) throw new Fault('conflict', 'An earlier takeover was interrupted. Run "lxd-to-incus --back" first');
  const source = await findSource(site.dir, process.env['LXD_DIR']);
  print(`Source: ${source.label} in ${source.dir}`);
  checkVersion(source, options.ignoresVersion);
  const { findings, content } = await output.during(() => dryRun(site, source));
  report(findings, content);
  const obstacles = findings.filter(({ kind }) => kind === 'obstacle').length;
  if (obstacles > 0)
    throw new Fault('precondition', `${obstacles === 1 ? '1 thing stands' : `${obstacles} things stand`} in the way. Nothing was changed`);
  if (options.isDryRun) return;
  if (!options.isSure && !(await isAgreed())) throw new Fault('invalid', 'Nothing was changed');
  const interrupts = {
    first: interruptBy('SIGINT', 'SIGTERM', 'SIGHUP'),
    // A terminal that closes must not end the way back.
    next: () => interruptBy('SIGINT', 'SIGTERM'),
  };
  await output.during(() => new SwitchOver(site).run(source, !options.isOther, interrupts));
  print('Done. "lxd-to-incus --back" restores the source, "lxd-to-incus --commit" gives that up');
}

function interruptBy(...signals: readonly NodeJS.Signals[]): AbortSignal {
  const interrupted = new AbortController();
  for (const signal of signals) process.on(signal, () => interrupted.abort(new Fault('unavailable', 'interrupted')));
  return interrupted.signal;
}

function checkVersion({ kind, version, label }: SourceServer, isIgnored: boolean): void {
  // A stopped source does not report its version; its tables decide.
  if (version === '') return;
  const { from, to } = VERSIONS[kind];
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const isIn = (major - from[0] || minor - from[1]) >= 0 && (major - to[0] || minor - to[1]) <= 0;
  if (isIn || isIgnored) return;
  throw new Fault('precondition', `${label} is not supported: ${from.join('.')} to ${to.join('.')} are. Use --ignore-version-check to try`);
}

function report(findings: readonly Finding[], content: readonly string[]): void {
  const kinds = ['instance', 'snapshot', 'volume', 'image', 'storage pool'];
  const counts = kinds.map((kind) => [content.filter((name) => name.startsWith(`${kind} `)).length, kind] as const);
  print(`Taken over: ${counts.map(([count, kind]) => `${count} ${kind}${count === 1 ? '' : 's'}`).join(', ')}, with all configuration`);
  const list = (title: string, kind: Finding['kind']): void => {
    const lines = findings.filter((finding) => finding.kind === kind);
    if (lines.length > 0) print(title);
    for (const { about, what, advice } of lines) print(`  - ${about}: ${what}${advice === '' ? '' : `. ${advice}`}`);
  };
  list('Changes:', 'change');
  list('Problems that block the takeover:', 'obstacle');
}

async function isAgreed(): Promise<boolean> {
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  try {
    const answer = await Promise.race([
      terminal.question('The source and its instances stop now, and start again under Incus. Proceed? (yes/no) [default=no]: '),
      new Promise<string>((resolve) => terminal.once('close', () => resolve(''))),
    ]);
    return ['y', 'yes'].includes(answer.trim().toLowerCase());
  } finally {
    terminal.close();
  }
}

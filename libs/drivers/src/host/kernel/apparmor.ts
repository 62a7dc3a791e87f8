/** AppArmor on this host: whether it can be used, and how profiles are written, checked, loaded and unloaded. */
import { isFalse } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { findProgram } from '../programs/find-program.js';
import { ifPresent, isPresent } from '../files/if-present.js';
import { installAdvice } from '../programs/packages.js';
import { NOBODY } from '../programs/confinement.js';
import { run } from '../programs/process.js';
import { mkdir, open, readdir, readFile, rmdir, stat, writeFile } from '../lanes/files.js';

const KERNEL = '/sys/kernel/security/apparmor';
const PARSER = 'apparmor_parser';

/** Limits for checking a user's rules: a few patterns can compile to a huge automaton. */
const CHECK = { timeoutMs: 20_000, memoryBytes: 2 ** 30 };

/** Why AppArmor is not used, and what to do about it. */
export interface ApparmorLack {
  readonly reason: string;
  readonly advice: string;
}

const isTurnedOff = (): boolean => isFalse(process.env['INCUS_SECURITY_APPARMOR']);

const isInKernel = async (): Promise<boolean> =>
  (await ifPresent(readFile('/sys/module/apparmor/parameters/enabled', 'utf8')))?.startsWith('Y') === true;

/** Where the operator has turned our profiles off, a program must not fall under the host's profile for it instead. */
export async function withoutProfile(argv: readonly [string, ...string[]]): Promise<[string, ...string[]]> {
  const isNeeded = isTurnedOff() && (await isInKernel()) && (await findProgram('aa-exec')) !== undefined;
  return isNeeded ? ['aa-exec', '--profile', 'unconfined', '--', ...argv] : [...argv];
}

/** Why instances run without an AppArmor profile; undefined if they get one. */
export async function lackOfApparmor(): Promise<ApparmorLack | undefined> {
  if (isTurnedOff())
    return { reason: 'INCUS_SECURITY_APPARMOR turns AppArmor off', advice: "Remove the variable from the daemon's environment" };
  if (!(await isInKernel()))
    return { reason: "AppArmor isn't available on this kernel", advice: 'Boot a kernel with "apparmor" in its option "lsm="' };
  if (!(await isPresent(`${KERNEL}/profiles`)))
    return {
      reason: "AppArmor's profiles cannot be reached: securityfs is not mounted",
      advice: 'Run "mount -t securityfs securityfs /sys/kernel/security"',
    };
  if ((await findProgram(PARSER)) === undefined) return { reason: `${PARSER} is not installed`, advice: installAdvice('apparmor') };
  return undefined;
}

/**
 * Why the daemon cannot start programs under profiles of its own; undefined if it can. The kernel lets a confined program use the open
 * files that it is handed only if they come from an unconfined process.
 */
export async function lackOfOwnProfiles(): Promise<ApparmorLack | undefined> {
  const lack = await lackOfApparmor();
  if (lack !== undefined) return lack;
  if ((await findProgram('aa-exec')) === undefined) return { reason: 'aa-exec is not installed', advice: installAdvice('apparmor') };
  const [label = '', stacked = '', idMap = ''] = await Promise.all(
    ['/proc/self/attr/apparmor/current', `${KERNEL}/.stacked`, '/proc/self/uid_map'].map((path) => ifPresent(readFile(path, 'utf8'))),
  );
  const isOnHost = /^\s*0\s+0\s+4294967295\s*$/.test(idMap) && !stacked.startsWith('yes');
  return isOnHost && /^unconfined$|\(unconfined\)$/.test(label.trim())
    ? undefined
    : { reason: 'the daemon is confined itself', advice: 'Run incusd directly on the host' };
}

/** A path as part of a quoted pattern that matches only this path: no character can end the rule, or be a wildcard or a variable. */
export const escapePath = (path: string): string =>
  Buffer.from(path)
    .toString('latin1')
    .replace(/[^\w./-]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);

/** The text of a profile. @param name Without quotes or backslashes. */
export const profileText = (name: string, rules: readonly string[]): string =>
  ['#include <tunables/global>', `profile "${name}" flags=(attach_disconnected,mediate_deleted) {`, ...rules, '}', ''].join('\n');

/** The lines of `raw.apparmor` that are not empty. */
export const rawRules = (config: Readonly<Record<string, string>>): string[] =>
  (config['raw.apparmor'] ?? '').split(/[\r\n]/).filter((line) => line.trim() !== '');

const reasonIn = (stderr: string): string => stderr.trim().split('\n').at(-1) || 'no reason given';

/** Loads a profile or replaces it, also for processes that run under it. @throws Fault with the parser's reason */
export async function loadProfile(text: string): Promise<void> {
  const { exitCode, stderr } = await run([PARSER, '--replace', '--skip-cache', '--quiet'], { input: text });
  if (exitCode !== 0) throw new Fault('internal', `Failed to load the AppArmor profile: ${reasonIn(stderr)}`);
}

export interface ProfileRules {
  readonly always: readonly string[];
  /** Rules that older parsers refuse, or compile wrongly. */
  readonly sinceParser4: readonly string[];
}

/** Changes when the parser is upgraded or configured differently. Starts no program. */
export async function parserIdentity(): Promise<string> {
  const paths = [(await findProgram(PARSER)) ?? PARSER, '/etc/apparmor/parser.conf'];
  const files = await Promise.all(paths.map((path) => ifPresent(stat(path))));
  return files.map((file) => `${file?.size}:${file?.mtimeMs}`).join();
}

/** A profile in the format of the running kernel. Needs no disk space. @throws Fault with the parser's reason */
export async function compileProfile(name: string, { always, sinceParser4 }: ProfileRules): Promise<Buffer> {
  const major = Number(/version (\d+)/.exec((await run([PARSER, '--version'])).stdout)?.[1]);
  const { exitCode, stdout, stderr } = await run(
    ['bash', '-o', 'pipefail', '-c', `${PARSER} --stdout --skip-cache --quiet --jobs=0 | base64`],
    {
      input: profileText(name, major >= 4 ? [...sinceParser4, ...always] : always),
      outputBytesMax: 2 ** 27,
    },
  );
  if (exitCode !== 0) throw new Fault('internal', `Failed to compile the AppArmor profile: ${reasonIn(stderr)}`);
  return Buffer.from(stdout, 'base64');
}

/** Loads or replaces a result of {@link compileProfile}. */
export async function loadCompiled(binary: Buffer): Promise<void> {
  const file = await open(`${KERNEL}/.replace`, 'r+');
  try {
    // The kernel needs it in one write, and `writeFile` splits large buffers.
    await file.write(binary);
  } finally {
    await file.close();
  }
}

/** Whether the daemon runs in the policy namespace of a container. */
export const isInNamespace = async (): Promise<boolean> =>
  (await ifPresent(readFile(`${KERNEL}/.ns_stacked`, 'utf8')))?.startsWith('yes') === true;

/** Creates an empty policy namespace, in place of one with that name. */
export async function createNamespace(name: string): Promise<void> {
  await removeNamespace(name);
  await mkdir(`${KERNEL}/policy/namespaces/${name}`);
}

/** Whether a policy namespace has neither profiles nor namespaces. */
export async function isNamespaceEmpty(name: string): Promise<boolean> {
  const lists = ['profiles', 'namespaces'].map((kind) => ifPresent(readdir(`${KERNEL}/policy/namespaces/${name}/${kind}`)));
  return (await Promise.all(lists)).every((names = []) => names.length === 0);
}

/** Also unloads the profiles in it. Does nothing if it is missing. */
export async function removeNamespace(name: string): Promise<void> {
  await ifPresent(rmdir(`${KERNEL}/policy/namespaces/${name}`));
}

/** Does nothing if the profile is not loaded. */
export async function unloadProfile(name: string): Promise<void> {
  await ifPresent(writeFile(`${KERNEL}/.remove`, name, { flag: 'r+' }));
}

/**
 * The parser's objection to rules; undefined if it has none, or is not installed. It runs without privileges, because rules can include
 * any file and the caller may not be allowed to set them.
 */
export async function rulesError(rules: readonly string[]): Promise<string | undefined> {
  const parser = rules.length === 0 ? undefined : await findProgram(PARSER);
  if (parser === undefined) return undefined;
  const asNobody = process.getuid?.() === 0 ? ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups'] : [];
  const { exitCode, stderr } = await run(
    ['prlimit', `--as=${CHECK.memoryBytes}`, ...asNobody, parser, '--skip-kernel-load', '--skip-cache', '--quiet', '--jobs=0'],
    { input: profileText('incus-check', rules), timeoutMs: CHECK.timeoutMs },
  );
  return exitCode === 0 ? undefined : reasonIn(stderr);
}

import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { lacks, testUnless } from '../../../../../../test/fixtures/skip.js';
import { ApparmorCache } from '../../../host/kernel/apparmor-cache.js';
import { compileProfile } from '../../../host/kernel/apparmor.js';
import { profileName } from './container-profiles.js';
import { type Confined, containerRules } from './container-rules.js';
import { hiddenMountCalls } from './mount-api.js';
import { allExcept } from './path-patterns.js';

const NESTING = { 'security.nesting': 'true' };
const usual: Confined = { privileged: false, config: {} };
const privileged: Confined = { privileged: true, config: {} };
const nesting: Confined = { privileged: false, config: NESTING };
const both: Confined = { privileged: true, config: NESTING };
const KINDS = [usual, privileged, nesting, both];

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'incus-ts-apparmor-'));
});
afterEach(() => rm(directory, { recursive: true }));

const AS_REGEXP: Readonly<Record<string, string>> = { '**': '.*', '*': '[^/]*', '{': '(', '}': ')', ',': '|', '.': '\\.' };

function mayWrite(container: Confined, path: string, hasNamespace = true): boolean {
  const denied = containerRules(container, hasNamespace).always.flatMap((rule) => /^deny (\/\S+) r?w/.exec(rule)?.[1] ?? []);
  return !denied.some((pattern) => new RegExp(`^${pattern.replace(/\*\*|[*{},.]/g, (part) => AS_REGEXP[part] ?? part)}$`).test(path));
}

test('a pattern leaves out prefixes that begin alike', () => {
  expect(allExcept(['ab', 'ac', 'd'])).toBe('{[^ad]**,a[^bc]**}');
});

test.each([
  ['/proc/sysrq-trigger', []],
  ['/proc/sys/kernel/core_pattern', [nesting]],
  ['/proc/sys/kernel/modprobe', [nesting]],
  ['/sys/kernel/uevent_helper', [nesting]],
  ['/proc/sys/fs/binfmt_misc/register', [usual, nesting]],
  ['/sys/net/ipv4/ip_unprivileged_port_start', [nesting, both]],
  ['/run/systemd/mount-rootfs/proc/sys/kernel/core_pattern', [usual, nesting, both]],
  ['/proc/sys/net/ipv4/ip_forward', KINDS],
  ['/proc/sys/kernel/shmmax', KINDS],
  ['/sys/fs/cgroup/init.scope/cgroup.procs', KINDS],
  ['/sys/kernel/security/apparmor/.replace', KINDS],
])('only the listed kinds of container may write %s', (path, kinds) => {
  expect(KINDS.filter((kind) => mayWrite(kind, path))).toEqual(kinds);
});

test('a container without a policy namespace cannot load profiles', () => {
  expect(KINDS.filter((kind) => mayWrite(kind, '/sys/kernel/security/apparmor/.replace', false))).toEqual([]);
});

test('rules and nesting from raw.lxc count as they do in LXC', () => {
  const withRaw = (raw: string): readonly string[] =>
    containerRules({ privileged: true, config: { 'raw.apparmor': '/a r,', 'raw.lxc': raw } }, true).always;
  expect(withRaw('lxc.apparmor.raw = "/b r,"').slice(-2)).toEqual(['/a r,', '/b r,']);
  expect(withRaw('lxc.apparmor.raw =')).not.toContain('/a r,');
  expect(withRaw('')).not.toContain('mount,');
  expect(withRaw('lxc.apparmor.allow_nesting = 1')).toContain('mount,');
});

test('names have one length, and differ between long keys and between daemons', () => {
  const long = 'a'.repeat(60);
  const names = [
    profileName('/a', 'c1'),
    profileName('/b', 'c1'),
    profileName('/a', `${long}1`),
    profileName('/a', `${long}2`),
    profileName('/a', 'ü"_c'),
  ];
  expect(new Set(names).size).toBe(5);
  for (const name of names) expect(name).toMatch(/^lxc-incus-[\w.-]{46}$/);
});

test('the new mount API is hidden where mounts are restricted, unless systemd needs it', async () => {
  const hidden = (container: Confined): Promise<string[]> =>
    hiddenMountCalls({ ...container, rootfsPath: directory, architecture: 'x86_64' });
  const libraries = join(directory, 'usr/lib/x86_64-linux-gnu/systemd');
  await mkdir(libraries, { recursive: true });
  await writeFile(join(libraries, 'libsystemd-shared-257.so'), '');
  expect(await hidden(privileged)).toContain('fsopen');
  expect(await Promise.all([usual, nesting, both].map(hidden))).toEqual([[], [], []]);
  await writeFile(join(libraries, 'libsystemd-shared-259.1-2.so'), '');
  expect(await hidden(privileged)).toEqual([]);
});

testUnless(lacks('apparmor_parser'))(
  'a profile from the cache has the bytes that the parser makes for its name',
  async () => {
    const name = profileName('/run/incus', 'c1');
    for (const kind of KINDS) {
      const rules = containerRules(kind, true);
      const cached = await new ApparmorCache(directory).profile(name, rules);
      expect(cached.includes(name)).toBe(true);
      expect(cached.equals(await compileProfile(name, rules))).toBe(true);
    }
  },
  60_000,
);

import { existsSync } from 'node:fs';
import { afterEach, expect, test } from '@jest/globals';
import { testIf } from '../../../../../../test/fixtures/skip.js';
import { lackOfApparmor, profileText, rawRules, rulesError } from '../../../host/kernel/apparmor.js';
import { runOk } from '../../../host/programs/process.js';
import { fileRule, pathsInRawKeys, qemuRules, tpmRules, treeRule } from './apparmor-rules.js';

const PARSER = '/usr/sbin/apparmor_parser';
const withParser = testIf(existsSync(PARSER), 'needs apparmor_parser');
const HOSTILE = '/srv/a" r,\n} profile other { /** rwk, @{HOME} [ä]\\ #';

afterEach(() => {
  delete process.env['INCUS_SECURITY_APPARMOR'];
});

withParser('the parser accepts the profiles of QEMU and swtpm', async () => {
  expect(await rulesError(qemuRules({ 'raw.qemu': '-vnc :1', 'limits.memory.hugepages': 'true' }))).toBeUndefined();
  expect(await rulesError(tpmRules('/usr/bin/swtpm', HOSTILE, HOSTILE))).toBeUndefined();
});

withParser('a path with quotes, braces and line breaks adds no rule and no profile', async () => {
  const rules = [fileRule(HOSTILE, 'r'), treeRule(HOSTILE, 'r')];
  expect(rules[0]).toMatch(/^"[\w./\\-]+" r,$/);
  expect(await rulesError(rules)).toBeUndefined();
  expect(await runOk([PARSER, '--names'], { input: profileText('only', rules) })).toBe('only\n');
});

withParser("a mistake in raw.apparmor is reported with the parser's reason", async () => {
  expect(await rulesError(rawRules({ 'raw.apparmor': '\n/srv/** r,\n\nmount fstype=nfs,\n' }))).toBeUndefined();
  expect(await rulesError(['no such rule'])).toContain('syntax error');
});

withParser('checking raw.apparmor does not read files that only root may read', async () => {
  expect(await rulesError(['#include "/etc/shadow"'])).toContain("Could not open '/etc/shadow'");
});

test('INCUS_SECURITY_APPARMOR=false turns AppArmor off', async () => {
  process.env['INCUS_SECURITY_APPARMOR'] = 'false';
  expect((await lackOfApparmor())?.reason).toContain('INCUS_SECURITY_APPARMOR');
});

test('QEMU has no IP sockets unless a raw.qemu key is set', () => {
  expect(qemuRules({}).join('\n')).not.toMatch(/nameservice|inet/);
  expect(qemuRules({ 'raw.qemu.conf': '[netdev "user"]' }).join('\n')).toContain('nameservice');
});

test('QEMU starts programs only for a network back end of raw.qemu', () => {
  const programs = (words: string): string[] => qemuRules({ 'raw.qemu': words }).filter((rule) => rule.endsWith(' PUx,'));
  expect(programs('-device usb-kbd')).toEqual([]);
  expect(programs('-netdev tap,id=a,script=/srv/up,downscript=no')).toEqual(expect.arrayContaining(['"/srv/up" PUx,']));
});

test.each([
  [{ 'raw.qemu': '-kernel /boot/linux -initrd "/boot/my initrd" -append "root=/dev/sda1"' }, ['/boot/linux', '/boot/my initrd']],
  [{ 'raw.qemu': '-drive if=pflash,file=/srv/a,,b.fd,readonly=on -serial file:/tmp/log' }, ['/srv/a,b.fd', '/tmp/log']],
  [{ 'raw.qemu': `-object '{"qom-type":"memory-backend-file","mem-path":"/dev/shm/glass"}'` }, ['/dev/shm/glass']],
  [{ 'raw.qemu': '-drive file=nbd://host/disk -device usb-kbd' }, []],
  [{ 'raw.qemu.conf': '[drive]\nfile = "/srv/code.fd"' }, ['/srv/code.fd']],
  [{ 'raw.qemu.conf': '[drive]\nfile = /srv/code.fd' }, ['/srv/code.fd']],
  [{ 'raw.qemu.scriptlet': "run_command('blockdev-add', filename='/srv/disk')", 'user.note': '"/etc"' }, ['/srv/disk']],
])('%j names the host paths %j', (config, paths) => {
  expect(pathsInRawKeys(config)).toEqual(paths);
});

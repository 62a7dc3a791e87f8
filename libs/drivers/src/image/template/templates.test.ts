import { link, lstat, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { applyTemplates, renderForAgent, type TemplateSubject, type TemplateTrigger } from './templates.js';

const SUBJECT: TemplateSubject = {
  name: 'c1',
  type: 'container',
  architecture: 'x86_64',
  ephemeral: false,
  privileged: false,
  config: { 'user.foo': 'bar\n' },
  devices: { eth0: { type: 'nic' } },
};

let work: string;
let volume: string;
let outside: string;
beforeEach(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-templates-'));
  volume = join(work, 'volume');
  outside = join(work, 'outside');
  await mkdir(join(volume, 'templates'), { recursive: true });
  await mkdir(join(volume, 'rootfs/etc'), { recursive: true });
  await mkdir(outside);
  await writeFile(join(outside, 'secret'), 'untouched');
});
afterEach(async () => {
  expect(await readFile(join(outside, 'secret'), 'utf8')).toBe('untouched');
  expect(await readdir(outside)).toEqual(['secret']);
  await rm(work, { recursive: true, force: true });
});

async function apply(
  templates: Readonly<Record<string, object>>,
  files: Readonly<Record<string, string>>,
  trigger: TemplateTrigger = 'create',
): Promise<void> {
  await writeFile(join(volume, 'metadata.yaml'), JSON.stringify({ templates }));
  for (const [name, text] of Object.entries(files)) await writeFile(join(volume, 'templates', name), text);
  await applyTemplates(volume, [trigger], SUBJECT);
}
const inside = (path: string): Promise<string> => readFile(join(volume, 'rootfs', path), 'utf8');
const one = (path: string, more: object = {}): Record<string, object> => ({
  [path]: { when: ['create', 'start'], template: 't.tpl', ...more },
});

describe('what an image asks for', () => {
  test('the template of the integration tests', async () => {
    const text =
      'name: {{ container.name }}\narchitecture: {{ container.architecture }}\nprivileged: {{ container.privileged }}\nephemeral: {{ container.ephemeral }}\ntrigger: {{ trigger }}\npath: {{ path }}\nuser.foo: {{ config_get("user.foo", "_unset_") }}\n';
    await apply(one('/template'), { 't.tpl': text }, 'start');
    expect(await inside('template')).toBe(
      'name: c1\narchitecture: x86_64\nprivileged: false\nephemeral: false\ntrigger: start\npath: /template\nuser.foo: bar\n',
    );
  });

  test('runs only on its triggers, and only once with create_only', async () => {
    await apply(one('/etc/a'), { 't.tpl': 'x' }, 'copy');
    expect(await readdir(join(volume, 'rootfs/etc'))).toEqual([]);
    await apply(one('/etc/a', { create_only: true }), { 't.tpl': 'first' });
    await apply(one('/etc/a', { create_only: true }), { 't.tpl': 'second' });
    expect(await inside('etc/a')).toBe('first');
    await apply(one('/etc/a'), { 't.tpl': 'third' });
    expect(await inside('etc/a')).toBe('third');
  });

  test('with directories on the way, mode and owner', async () => {
    await apply(one('deep/er/file', { mode: '600', uid: '5', gid: '6' }), { 't.tpl': 'x' });
    const made = await lstat(join(volume, 'rootfs/deep/er/file'));
    expect(made.mode & 0o7777).toBe(0o600);
    if (process.getuid?.() === 0) expect(made).toMatchObject({ uid: 5, gid: 6 });
    expect((await lstat(join(volume, 'rootfs/deep/er'))).mode & 0o7777).toBe(0o755);
  });

  test('a file that exists keeps its mode', async () => {
    await writeFile(join(volume, 'rootfs/etc/a'), 'a longer text than before', { mode: 0o640 });
    await apply(one('/etc/a', { mode: '777' }), { 't.tpl': 'short' });
    expect(await inside('etc/a')).toBe('short');
    expect((await lstat(join(volume, 'rootfs/etc/a'))).mode & 0o7777).toBe(0o640);
  });

  test('nothing, when there is nothing to do', async () => {
    await applyTemplates(volume, ['start'], SUBJECT);
    await writeFile(join(volume, 'metadata.yaml'), 'architecture: anything\n');
    await applyTemplates(volume, ['start'], SUBJECT);
  });
});

describe('links mean what they mean inside', () => {
  test('absolute links start at the root file system, and .. stops there', async () => {
    await symlink('/real', join(volume, 'rootfs/etc/link'));
    await mkdir(join(volume, 'rootfs/real'));
    await symlink('../../../../real/../real/target', join(volume, 'rootfs/etc/up'));
    await apply(one('/etc/link/a'), { 't.tpl': 'through' });
    expect(await inside('real/a')).toBe('through');
    await apply(one('/../../etc/up'), { 't.tpl': 'clamped' });
    expect(await inside('real/target')).toBe('clamped');
  });

  test('links to paths of the host stay in the root file system', async () => {
    await symlink(`${outside}/secret`, join(volume, 'rootfs/etc/secret'));
    await apply(one('/etc/secret'), { 't.tpl': 'x' });
    expect(await readFile(join(volume, 'rootfs', outside, 'secret'), 'utf8')).toBe('x');
    await symlink(`../../../outside`, join(volume, 'rootfs/etc/up'));
    await apply(one('/etc/up/secret'), { 't.tpl': 'x' });
    expect(await inside('outside/secret')).toBe('x');
  });

  test('link loops end', async () => {
    await symlink('b', join(volume, 'rootfs/a'));
    await symlink('a', join(volume, 'rootfs/b'));
    await expect(apply(one('/a/x'), { 't.tpl': 'x' })).rejects.toThrow('Too many levels of symbolic links');
  });
});

describe('refused', () => {
  test('a target that is not a regular file', async () => {
    execFileSync('mkfifo', [join(volume, 'rootfs/etc/pipe')]);
    await expect(apply(one('/etc/pipe'), { 't.tpl': 'x' })).rejects.toThrow('Not a regular file');
    await expect(apply(one('/etc'), { 't.tpl': 'x' })).rejects.toThrow('Not a regular file');
    await writeFile(join(volume, 'rootfs/etc/file'), '');
    await expect(apply(one('/etc/file/x'), { 't.tpl': 'x' })).rejects.toThrow('Not a directory');
  });

  test('templates that are missing or lead elsewhere', async () => {
    await expect(apply(one('/a'), {})).rejects.toThrow('Failed to apply template "/a": Failed to read template file');
    await symlink(`${outside}/secret`, join(volume, 'templates/t.tpl'));
    await expect(applyTemplates(volume, ['create'], SUBJECT)).rejects.toThrow('Failed to read template file');
    await expect(apply(one('/a', { template: '../metadata.yaml' }), {})).rejects.toThrow('Failed to read template file');
    expect(await readdir(join(volume, 'rootfs'))).toEqual(['etc']);
  });

  test('a root file system or a volume that is a link', async () => {
    await rm(join(volume, 'rootfs'), { recursive: true });
    await symlink(outside, join(volume, 'rootfs'));
    await expect(apply(one('/secret'), { 't.tpl': 'x' })).rejects.toThrow();
  });

  test('bad owners and modes', async () => {
    for (const bad of [{ uid: '-1' }, { gid: 'root' }, { uid: '4294967295' }, { mode: 'rwx' }, { mode: '0999' }]) {
      await expect(apply(one('/a', bad), { 't.tpl': 'x' })).rejects.toThrow('Bad ');
    }
    expect(await readdir(join(volume, 'rootfs'))).toEqual(['etc']);
  });

  test('a template that does not render leaves what was there', async () => {
    await writeFile(join(volume, 'rootfs/etc/a'), 'before');
    await expect(apply(one('/etc/a'), { 't.tpl': '{% nonsense %}' })).rejects.toThrow("Tag 'nonsense' not found");
    expect(await inside('etc/a')).toBe('before');
  });

  test('a hard link to the file stays a hard link', async () => {
    await writeFile(join(volume, 'rootfs/etc/a'), 'before');
    await link(join(volume, 'rootfs/etc/a'), join(volume, 'rootfs/etc/b'));
    await apply(one('/etc/a'), { 't.tpl': 'after' });
    expect(await inside('etc/b')).toBe('after');
  });
});

describe('for the agent of a VM', () => {
  const given = (name: string): Promise<string> => readFile(join(volume, 'config/files', name), 'utf8');

  test('each path gets its own result, and the next start no longer has what was due once', async () => {
    const template = { when: ['create'], template: 't.tpl' };
    const templates = { '/a': template, '/b': { ...template, create_only: true, uid: '5', mode: '600' } };
    await writeFile(join(volume, 'metadata.yaml'), JSON.stringify({ templates }));
    await writeFile(join(volume, 'templates/t.tpl'), '{{ instance.name }} {{ path }} {{ trigger }}');
    await renderForAgent(volume, ['create', 'start'], SUBJECT);
    expect([await given('0.out'), await given('1.out')]).toEqual(['c1 /a create', 'c1 /b create']);
    expect(JSON.parse(await given('metadata.yaml'))).toEqual({
      templates: {
        '/a': { template: '0', create_only: false, uid: '0', gid: '0', mode: '0644' },
        '/b': { template: '1', create_only: true, uid: '5', gid: '0', mode: '0600' },
      },
    });
    await renderForAgent(volume, ['start'], SUBJECT);
    expect(await readdir(join(volume, 'config'))).toEqual([]);
  });

  test('a link in place of its directory is refused', async () => {
    await symlink(outside, join(volume, 'config'));
    await expect(renderForAgent(volume, ['start'], SUBJECT)).rejects.toThrow('Failed to open the directory config');
  });
});

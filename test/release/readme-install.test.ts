import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { root } from '../../tools/package/place.mjs';
import { sourceFiles } from '../../tools/test/files.mjs';
import { VERSION } from '../../tools/version.mjs';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { describeUnless, lacks } from '../fixtures/skip.js';
import { BootedSystem } from '../installed/booted-system.js';
import { BUILDERS, prepareBuilder } from '../installed/builder.mjs';

/**
 * The README's install commands, typed by a user with sudo on a booted Debian that has only Node. apt and npm install from their caches,
 * and a server on the loopback address stands in for conda-forge.
 */
jest.setTimeout(1_800_000);

const blocks = readFileSync(join(root, 'README.md'), 'utf8').split(/^```.*\n/m);
/** The image server cannot be reached. */
const COMMANDS = (blocks.find((block) => block.includes('./dist/incus-ts')) ?? '')
  .split('\n')
  .filter((line) => line !== '' && !line.includes('images:'));
const MIRROR = `http.createServer(({ url }, reply) => fs.createReadStream('/packages/' + path.basename(url)).pipe(reply)).listen(8080, '127.0.0.1')`;
const SHALLOW_CLONE = `mv sources origin; cd origin; git init -q; git add .
  for message in one two; do git -c user.name=test -c user.email=test@localhost commit -q --allow-empty -m $message; done
  git clone -q --depth 1 file://$PWD ../sources; test -f ../sources/.git/shallow`;
const obstacle = process.getuid?.() === 0 && process.arch === 'x64' ? lacks('debootstrap', 'lxc-start') : 'needs root on x86-64';

describeUnless(obstacle).each(BUILDERS)('on Debian $release, from a $from', (builder) => {
  let system: BootedSystem;
  let work = '';
  let environment: readonly string[];
  const asUser = (script: string): string =>
    system.ok('runuser', '-u', 'builder', '--', 'env', ...environment, 'sh', '-ec', `cd ~/sources; ${script}`);

  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-readme-'));
    const { base, node, archives, registry, npmCache } = prepareBuilder(builder);
    environment = [
      ...['HOME=/home/builder', 'PATH=/opt/node/bin:/usr/bin:/bin', 'INCUS_CONDA_MIRROR=http://127.0.0.1:8080'],
      ...[`registry=${registry}`, 'offline=true', 'nodedir=/opt/node', 'build_from_source=true'].map((setting) => `npm_config_${setting}`),
      // Saves minutes in `npm ci`, whose add-ons are not packed.
      ...['CFLAGS=-O0', 'CXXFLAGS=-O0'],
    ];
    system = await BootedSystem.boot(base);
    const tarball = join(work, 'sources.tar');
    execFileSync('tar', ['-cf', tarball, '-C', root, '-T', '-'], { input: sourceFiles().join('\n') });
    system.bring([tarball, ...archives, (await networkedBusyboxImage(work)).metadataPath]);
    system.install(builder.from === 'shallow clone' ? ['sudo', 'git'] : ['sudo']);
    system.ok('useradd', '--create-home', 'builder');
    system.bringDirectory(node, '/opt/node');
    system.bringDirectory(npmCache, '/home/builder/.npm');
    system.shell(`echo 'builder ALL=NOPASSWD: ALL' >/etc/sudoers.d/builder; echo "127.0.1.1 $(hostname)" >>/etc/hosts
      echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/unattended
      cd /home/builder; mkdir sources; tar -xf /packages/sources.tar -C sources; chown -R builder: .`);
    system.ok('systemd-run', '/opt/node/bin/node', '-e', MIRROR);
    if (builder.from === 'shallow clone') asUser(`cd; ${SHALLOW_CLONE}`);
  });

  afterAll(() => {
    system?.remove();
    rmSync(work, { recursive: true, force: true });
  });

  test('the commands build and install packages that launch a container on Node 26', () => {
    expect(asUser('for program in micromamba cc dpkg-shlibdeps curl; do command -v $program || true; done')).toBe('');
    for (const command of COMMANDS) asUser(command);
    asUser('sudo incus image import /packages/image.tar.xz --alias tiny; sudo incus launch tiny web');
    expect(system.ok('incus', 'exec', 'web', '--', 'hostname')).toBe('web\n');
    expect(system.shell('/proc/$(systemctl show --property MainPID --value incusd.service)/exe --version')).toMatch(/^v26\./);
    expect(system.ok('incus', 'version')).toContain(`client ${VERSION}, server ${VERSION}`);
    expect(system.ok('dpkg', '--listfiles', 'incus-ts-client')).toContain('/incus-quick\n');
  });

  test('every file has a checksum, and every package but Node has the version of the product', () => {
    const checked = asUser('cd dist; sha256sum --check SHA256SUMS').trim().replaceAll(': OK', '').split('\n');
    expect([...checked, 'SHA256SUMS'].sort()).toEqual(asUser('ls dist').trim().split('\n').sort());
    expect(checked).toHaveLength(10);
    expect(checked.filter((name) => !name.includes(VERSION) && !name.startsWith('incus-ts-node_'))).toEqual([]);
  });
});

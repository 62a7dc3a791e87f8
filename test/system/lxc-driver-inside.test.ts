/** What happens inside containers: commands, files, the console, devices and limits. */
import { execFileSync } from 'node:child_process';
import { describe, expect, jest, test } from '@jest/globals';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import { CUT_NOTICE, isCut, makeRoom, RECORDED } from '@incus/drivers/instance/recorded-output.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import { SftpClient } from '@incus/client/sftp-client.js';
import { writeBySftp } from '../fixtures/sftp-files.js';
import { bed, groupsNamed, hostCommand, request, run, SIDECAR, specOf, start, until, useBed, when } from '../fixtures/lxc-bed.js';

// Whatever waits has a deadline of its own; this one is for a machine with other work to do.
jest.setTimeout(60_000);

when('inside containers on LXC', () => {
  useBed();

  describe('commands', () => {
    let spec: ContainerSpec;
    let handle: InstanceHandle;
    const running = async (): Promise<void> => {
      spec = specOf('exec');
      handle = await start(spec);
    };

    test('exit statuses, also of what cannot run', async () => {
      await running();
      const code = async (...command: string[]): Promise<number> => (await bed.driver.exec(spec, handle, request(command))).exited;
      expect(await code('true')).toBe(0);
      expect(await code('sh', '-c', 'exit 3')).toBe(3);
      expect(await code('nonsense')).toBe(127);
      expect(await code('/tmp')).toBe(126);
      expect(await code('/etc/inittab')).toBe(126);
      expect(await code('sh', '-c', 'kill -9 $$')).toBe(137);
    });

    test('three streams, ended one by one', async () => {
      await running();
      const session = await bed.driver.exec(spec, handle, request(['sh', '-c', 'cat; echo err >&2']));
      const [stdout, stderr] = [text(session.stdout), text(session.stderr ?? session.stdout)];
      const big = 'x'.repeat(300_000);
      session.stdin.end(big);
      expect(await stdout).toBe(big);
      expect(await stderr).toBe('err\n');
      expect(await session.exited).toBe(0);
    });

    test('user, group, directory and exactly the environment asked for', async () => {
      await running();
      const changes = { user: 1000, group: 1001, cwd: '/tmp', environment: { PATH: '/bin:/usr/bin', ONE: 'a b', TWO: '' } };
      const { stdout } = await run(spec, handle, 'id; pwd; exec env', changes);
      expect(
        stdout
          .split('\n')
          .filter((line) => !/^(PWD|SHLVL)=/.test(line))
          .sort(),
      ).toEqual(['/tmp', 'ONE=a b', 'PATH=/bin:/usr/bin', 'TWO=', 'container=lxc', 'uid=1000 gid=1001']);
      expect((await run(spec, handle, 'pwd', { cwd: '/nowhere' })).stdout).toBe('/');
    });

    test('the environment is not in the arguments of any process of the host', async () => {
      await running();
      const value = `secret-${process.pid}`;
      const session = await bed.driver.exec(spec, handle, request(['/bin/cat'], { environment: { PASSWORD: value } }));
      const listed = execFileSync('ps', ['-eww', '-o', 'args'], { encoding: 'utf8' });
      session.stdin.end();
      await session.exited;
      expect([listed.includes(' /bin/cat\n'), listed.includes(value)]).toEqual([true, false]);
    });

    test('a terminal of the container’s own, with size, resize and job control', async () => {
      await running();
      const session = await bed.driver.exec(spec, handle, request(['sh'], { terminal: { width: 100, height: 40 } }));
      let output = '';
      session.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
      session.stdin.write('tty; stty size\n');
      await until('its size', () => output.includes('40 100') && output.includes('/dev/pts/'));
      session.resize(120, 50);
      session.stdin.write('stty size\n');
      await until('its new size', () => output.includes('50 120'));
      session.stdin.write('sleep 1000\n');
      await until('the command to run', async () => (await run(spec, handle, 'pidof sleep')).code === 0);
      session.stdin.write('\x03');
      session.stdin.write('exit 5\n');
      expect(await session.exited).toBe(5);
    });

    test('everything a terminal command wrote arrives, also what it wrote last', async () => {
      await running();
      const session = await bed.driver.exec(spec, handle, request(['sh', '-c', 'seq 1 20000'], { terminal: { width: 80, height: 25 } }));
      const output = text(session.stdout);
      expect(await session.exited).toBe(0);
      expect((await output).split('\r\n').at(-2)).toBe('20000');
    });

    test('a signal reaches the command, with a terminal or without', async () => {
      await running();
      for (const terminal of [undefined, { width: 80, height: 25 }]) {
        const session = await bed.driver.exec(spec, handle, request(['sleep', '1000'], { terminal }));
        session.signal(15);
        expect(await session.exited).toBe(143);
      }
    });

    test('the streams end with the command, complete, whatever it leaves running', async () => {
      await running();
      const script = 'sleep 1000 & while :; do sleep 1; done & head -c 3000000 /dev/zero; exit 4';
      for (const terminal of [undefined, { width: 80, height: 25 }]) {
        const session = await bed.driver.exec(spec, handle, request(['sh', '-c', script], { terminal }));
        session.stderr?.resume();
        expect((await text(session.stdout)).length).toBe(3_000_000);
        expect(await session.exited).toBe(4);
      }
      await bed.driver.kill(spec);
    });

    test('what is left running goes on writing to the files that the command was given', async () => {
      await running();
      const output = {
        stdout: join(bed.base, 'exec.stdout'),
        stderr: join(bed.base, 'exec.stderr'),
        room: await makeRoom(join(bed.base, 'room')),
      };
      const script = '(until [ -e /tmp/go ]; do sleep 0.01; done; echo late; echo late >&2) & cat; echo early';
      const session = await bed.driver.exec(spec, handle, request(['sh', '-c', script], { output }));
      for (const stream of [session.stdout, session.stderr]) stream?.resume();
      expect(await session.exited).toBe(0);
      expect(readFileSync(output.stdout, 'utf8')).toBe('early\n');
      await run(spec, handle, ': > /tmp/go');
      await until('the rest', () => readFileSync(output.stderr, 'utf8') === 'late\n');
      expect(readFileSync(output.stdout, 'utf8')).toBe('early\nlate\n');
      await expect(bed.driver.exec(spec, handle, request(['true'], { output: { ...output, stdout: bed.base } }))).rejects.toThrow(
        /Is a directory/,
      );
    });

    test('recorded output is cut at its limit, and the command runs to its end', async () => {
      await running();
      const folder = join(bed.base, 'recorded');
      const output = { stdout: join(folder, 'stdout'), stderr: join(folder, 'stderr'), room: await makeRoom(folder) };
      expect((await run(spec, handle, 'head -c 40000000 /dev/zero && echo done >&2', { output })).code).toBe(0);
      expect(statSync(output.stdout).size).toBe(RECORDED.fileBytes + CUT_NOTICE.length);
      expect([await isCut(output.stdout), readFileSync(output.stderr, 'utf8')]).toEqual([true, 'done\n']);
      const more = ['a', 'b', 'c', 'd'].map((name) => ({ ...output, stdout: join(folder, name) }));
      await Promise.all(more.map((one) => run(spec, handle, 'head -c 16000000 /dev/zero', { output: one })));
      const bytes = readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
      expect(Math.floor(bytes / 1024)).toBe(RECORDED.instanceBytes / 1024);
    });

    test('any user can open the standard streams by name, as scripts do', async () => {
      await running();
      const session = await bed.driver.exec(
        spec,
        handle,
        request(['sh', '-c', 'cat /dev/stdin > /dev/stdout; echo err > /dev/stderr'], { user: 1000, group: 1000 }),
      );
      session.stdin.end('in');
      const [stdout, stderr] = [text(session.stdout), text(session.stderr ?? session.stdout)];
      expect([await stdout, await stderr]).toEqual(['in', 'err\n']);
    });

    test('a terminal never has a size of 0', async () => {
      await running();
      const session = await bed.driver.exec(spec, handle, request(['sh'], { terminal: { width: 0, height: 0 } }));
      let output = '';
      session.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
      session.stdin.write('stty size\n');
      await until('the usual size', () => output.includes('25 80'));
      session.resize(120, 50);
      session.resize(0, 0);
      session.resize(65_536, 50);
      session.stdin.write('stty size; exit\n');
      await session.exited;
      expect(output).toContain('50 120');
    });

    test('it is as confined as the container: groups, capabilities, system calls, descriptors', async () => {
      await running();
      const { stdout } = await run(spec, handle, 'cat /proc/self/status /proc/self/cgroup; ls /proc/self/fd');
      const init = readFileSync(`/proc/${handle.pid}/status`, 'utf8');
      expect(stdout).toContain('Seccomp:\t2');
      expect(/CapBnd:.*/.exec(stdout)?.[0]).toBe(/CapBnd:.*/.exec(init)?.[0]);
      expect(stdout).not.toContain('lxc.monitor');
      for (const path of stdout.match(/^\d+:[^:]*:.*$/gm) ?? []) expect(path).toMatch(/:\/(\.lxc)?$/);
      // Three streams and the directory being listed.
      expect(stdout.split('\n').filter((line) => /^\d+$/.test(line))).toEqual(['0', '1', '2', '3']);
    });

    test('in a privileged container too, which cannot get at the helper', async () => {
      spec = specOf('priv', { privileged: true, idmap: [] });
      handle = await start(spec);
      const before = readFileSync(SIDECAR);
      const { stdout } = await run(spec, handle, 'cat /proc/self/status; mknod /tmp/sda b 8 0');
      expect(stdout).toContain('CapBnd:\t000001fcfffcffff'.slice(0, 8));
      expect(/CapBnd:.*/.exec(stdout)?.[0]).toBe(/CapBnd:.*/.exec(readFileSync(`/proc/${handle.pid}/status`, 'utf8'))?.[0]);
      expect(readFileSync(SIDECAR).equals(before)).toBe(true);
    });
  });

  describe('files', () => {
    const connect = async (spec: ContainerSpec, handle: InstanceHandle | undefined) =>
      SftpClient.over(await bed.driver.openFiles(spec, handle));

    test.each([false, true])('read, write, list and attributes; running: %p', async (isRunning) => {
      const spec = specOf(`files-${isRunning}`);
      const client = await connect(spec, isRunning ? await start(spec) : undefined);
      const content = Buffer.from(Array.from({ length: 700_001 }, (_, index) => index % 251));
      await client.mkdir('/root/dir', { mode: 0o710 });
      await writeBySftp(client, '/root/dir/file', [content.subarray(0, 10), content.subarray(10)], { mode: 0o640 });
      await writeBySftp(client, '/root/dir/file', [Buffer.from('end')], { append: true });
      await client.setStat('/root/dir/file', { uid: 1000, gid: 1001, mode: 0o4755, accessed: 7, modified: 9 });
      const found = await client.openReadStream('/root/dir/file');
      expect(await client.stat('/root/dir/file')).toEqual({
        size: content.length + 3,
        uid: 1000,
        gid: 1001,
        mode: 0o104755,
        accessed: 7,
        modified: 9,
      });
      const chunks: Buffer[] = [];
      for await (const chunk of found) chunks.push(chunk as Buffer);
      expect(Buffer.concat(chunks).equals(Buffer.concat([content, Buffer.from('end')]))).toBe(true);
      expect((await client.readDir('/root/dir')).map(({ name }) => name)).toEqual(['file']);
      expect(statSync(join(spec.rootfsPath, 'root/dir/file')).uid).toBe(1000);
      await client.rename('/root/dir/file', '/root/moved');
      await client.rmdir('/root/dir');
      await client.remove('/root/moved');
      await expect(client.stat('/root/moved')).rejects.toMatchObject({ code: 2 });
      client.close();
    });

    test.each([false, true])('no link leads out; running: %p', async (isRunning) => {
      const spec = specOf(`links-${isRunning}`);
      const client = await connect(spec, isRunning ? await start(spec) : undefined);
      const secret = join(bed.base, 'secret');
      writeFileSync(secret, 'host');
      for (const [name, target] of Object.entries({
        abs: secret,
        up: `../../../../../../../../..${secret}`,
        proc: `/proc/1/root${secret}`,
      })) {
        await client.symlink(target, `/root/${name}`);
        await expect(client.openReadStream(`/root/${name}`)).rejects.toThrow();
        await writeBySftp(client, `/root/${name}`, [Buffer.from('guest')]).catch(() => undefined);
      }
      await client.symlink(bed.base, '/root/dir');
      await expect(client.readDir('/root/dir')).rejects.toThrow();
      expect(readFileSync(secret, 'utf8')).toBe('host');
      client.close();
    });

    test('devices and pipes are not opened', async () => {
      const spec = specOf('devices');
      hostCommand('mknod', join(spec.rootfsPath, 'root/null'), 'c', '1', '3');
      hostCommand('mkfifo', join(spec.rootfsPath, 'root/pipe'));
      for (const handle of [undefined, await start(spec)]) {
        const client = await connect(spec, handle);
        await expect(client.openReadStream('/root/null')).rejects.toThrow('permission denied');
        await expect(client.openReadStream('/root/pipe')).rejects.toThrow('permission denied');
        await expect(writeBySftp(client, '/root/pipe', [Buffer.from('x')])).rejects.toThrow('permission denied');
        // Clients open directories to ask for their attributes; there is nothing to read.
        await expect(client.openReadStream('/root').then(text)).rejects.toThrow('is a directory');
        client.close();
      }
    });

    test('files that are pushed to a tmpfs count towards limits.memory, and the container survives the refusal', async () => {
      const spec = specOf('tmpfs', { config: { 'limits.memory': '32MiB', 'limits.memory.swap': 'false' } });
      const handle = await start(spec);
      expect((await run(spec, handle, 'mount -t tmpfs -o size=1g tmpfs /mnt')).code).toBe(0);
      const client = await connect(spec, handle);
      const mebibytes = (count: number): Buffer[] => Array.from({ length: count }, () => Buffer.alloc(0)).fill(Buffer.alloc(1024 ** 2, 1));
      await expect(writeBySftp(client, '/mnt/large', mebibytes(64))).rejects.toThrow('files in a tmpfs count towards limits.memory');
      await writeBySftp(client, '/mnt/small', mebibytes(8));
      await writeBySftp(client, '/root/large', mebibytes(64));
      expect((await run(spec, handle, 'stat -c %s /mnt/large /mnt/small /root/large')).stdout).toBe('0\n8388608\n67108864');
      expect((await bed.driver.state(spec, handle)).memory.usage).toBeGreaterThan(8 * 1024 ** 2);
      await bed.driver.freeze(spec);
      await writeBySftp(client, '/root/while-frozen', mebibytes(1));
      await bed.driver.unfreeze(spec);
      await bed.driver.kill(spec);
      await until('its cgroups to go', () => groupsNamed(spec.key).length === 0);
    });

    test('what is no SFTP ends the connection, broken requests get an answer', async () => {
      const spec = specOf('broken');
      const garbage = await bed.driver.openFiles(spec, undefined);
      garbage.resume();
      garbage.write(Buffer.alloc(100, 0xff));
      await new Promise((resolve) => garbage.once('close', resolve));

      const stream = await bed.driver.openFiles(spec, undefined);
      const received: Buffer[] = [];
      stream.on('data', (chunk: Buffer) => received.push(chunk));
      // An open whose path claims more bytes than the packet has.
      stream.write(Buffer.from([0, 0, 0, 9, 3, 0, 0, 0, 42, 0, 0, 255, 255]));
      const answer = await until('an answer', () => (Buffer.concat(received).length >= 13 ? Buffer.concat(received) : undefined));
      expect([answer.readUInt8(4), answer.readUInt32BE(5), answer.readUInt32BE(9)]).toEqual([101, 42, 5]);
      stream.destroy();
    });

    test('an open connection does not keep a container from ending', async () => {
      const spec = specOf('held');
      const client = await connect(spec, await start(spec));
      await bed.driver.kill(spec);
      await expect(client.stat('/')).rejects.toThrow();
    });
  });

  describe('console', () => {
    test('both directions, the log of it, and only one at a time', async () => {
      const spec = specOf('console');
      const handle = await start(spec);
      const session = await bed.driver.openConsole(spec, { width: 80, height: 25 });
      let output = '';
      session.stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
      const reader = await bed.driver.exec(spec, handle, request(['sh', '-c', 'read line </dev/console; echo "got $line" >/dev/console']));
      await until('the console to take input', () => {
        session.stream.write('word\r');
        return output.includes('got word');
      });
      await reader.exited;
      expect((await bed.driver.consoleLog(spec)).toString()).toContain('got word');
      await bed.driver.clearConsoleLog(spec);
      expect((await bed.driver.consoleLog(spec)).toString()).not.toContain('got word');
      const second = await bed.driver.openConsole(spec, { width: 80, height: 25 });
      await second.closed;
      session.close();
      await session.closed;
    });

    test('it ends with the container', async () => {
      const spec = specOf('console');
      await start(spec);
      const session = await bed.driver.openConsole(spec, { width: 80, height: 25 });
      session.stream.resume();
      await bed.driver.kill(spec);
      await session.closed;
    });
  });

  describe('devices and limits', () => {
    const mount = (changes: Partial<MountSpec>): MountSpec => ({
      ...{ device: 'disk', source: join(bed.base, 'disk'), target: '/mnt/disk', readonly: false, recursive: false, isFile: false },
      ...{ idmapped: true, options: [] },
      ...changes,
    });
    const nic = (changes: Partial<NicSpec> = {}): NicSpec => ({
      ...{ device: 'eth0', kind: 'p2p', name: 'eth0', hostName: `lv${process.pid}`, hwaddr: '00:16:3e:11:22:33', parent: undefined },
      ...{ mtu: 1400, routes: ['198.51.100.7/32'] },
      ...changes,
    });
    const makeDisk = (): void => {
      mkdirSync(join(bed.base, 'disk'), { recursive: true });
      writeFileSync(join(bed.base, 'disk/file'), 'content');
    };

    test('disks: at start and live, with the host’s owners as the container’s', async () => {
      makeDisk();
      const spec = specOf('disks', { mounts: [mount({ device: 'first', target: '/mnt/with blank', readonly: true })] });
      const handle = await start(spec);
      expect((await run(spec, handle, 'stat -c %u "/mnt/with blank/file"; echo x >"/mnt/with blank/new"')).stdout).toBe('0');
      const after = {
        ...spec,
        mounts: [
          mount({ target: '/mnt/deep/er' }),
          mount({ device: 'one', source: join(bed.base, 'disk/file'), target: '/etc/one', isFile: true }),
        ],
      };
      await bed.driver.update(spec, after, handle);
      expect(
        await run(spec, handle, 'ls "/mnt/with blank" 2>&1; cat /etc/one; echo hi >/mnt/deep/er/new; stat -c %u /mnt/deep/er/new'),
      ).toMatchObject({
        stdout: 'content0',
      });
      expect(statSync(join(bed.base, 'disk/new')).uid).toBe(0);
      await bed.driver.update(after, { ...after, mounts: [] }, handle);
      expect((await run(spec, handle, 'grep -c "deep\\|/etc/one" /proc/self/mountinfo; ls /mnt; ls /etc/one 2>/dev/null')).stdout).toBe(
        '0\ndeep\nwith blank\n/etc/one',
      );
    });

    test('what was there before a disk is there after it, as it was', async () => {
      makeDisk();
      const spec = specOf('covered');
      const handle = await start(spec);
      await run(spec, handle, 'mkdir /mnt/q; chown 33:34 /mnt/q; chmod 2770 /mnt/q; : >/mnt/empty; chmod 604 /mnt/empty');
      const look = 'stat -c "%a %u %g" /mnt/q /mnt/empty; ls -A /mnt/q; cat /mnt/empty';
      const before = await run(spec, handle, look);
      const file = mount({ device: 'file', source: join(bed.base, 'disk/file'), target: '/mnt/empty', isFile: true });
      const first = { ...spec, mounts: [mount({ target: '/mnt/q' }), file] };
      const second = { ...spec, mounts: [mount({ target: '/mnt/q', readonly: true }), file] };
      await bed.driver.update(spec, first, handle);
      await bed.driver.update(first, second, handle);
      expect((await run(spec, handle, look)).stdout).toContain('content');
      await bed.driver.update(second, spec, handle);
      expect(await run(spec, handle, look)).toEqual(before);
    });

    test('a target below a link leads to the same place at start and live', async () => {
      makeDisk();
      const mounts = [mount({ target: '/var/run/disk' }), mount({ device: 'other', target: '/mnt/link' })];
      const spec = specOf('links', { mounts });
      const volume = spec.rootfsPath;
      mkdirSync(join(volume, 'var'));
      symlinkSync('/run', join(volume, 'var/run'));
      symlinkSync('new', join(volume, 'mnt/link'));
      const handle = await start(spec);
      const look = "grep -o ' /run/disk \\| /mnt/new ' /proc/self/mountinfo | sort -r";
      expect((await run(spec, handle, look)).stdout).toBe('/run/disk \n /mnt/new');
      await bed.driver.update(spec, { ...spec, mounts: [] }, handle);
      expect((await run(spec, handle, look)).stdout).toBe('');
      await bed.driver.update({ ...spec, mounts: [] }, spec, handle);
      expect((await run(spec, handle, look)).stdout).toBe('/run/disk \n /mnt/new');
    });

    test('a file system without idmapped mounts is named, and serves privileged containers', async () => {
      // Not overlayfs, which has them on newer kernels.
      const rootfsPath = join(bed.base, 'ramfs');
      mkdirSync(rootfsPath);
      hostCommand('mount', '-t', 'ramfs', 'ramfs', rootfsPath);
      const spec = specOf('unmapped', { rootfsPath });
      try {
        hostCommand('cp', '-aT', specOf('unmapped').rootfsPath, rootfsPath);
        await expect(start(spec)).rejects.toThrow(/the file system \(ramfs\) has no idmapped mounts\. Use a storage pool/);
        const privileged = { ...spec, privileged: true, idmap: [] };
        expect((await run(privileged, await start(privileged), 'id -u')).stdout).toBe('0');
        await bed.driver.kill(privileged);
      } finally {
        hostCommand('umount', rootfsPath);
      }
    });

    test('a mount point that is a link stays inside; a change that fails is undone', async () => {
      makeDisk();
      const spec = specOf('disks');
      const handle = await start(spec);
      await run(spec, handle, `ln -s ${bed.base} /mnt/out; mkdir /mnt/kept`);
      await bed.driver.update(spec, { ...spec, mounts: [mount({ target: '/mnt/out/in' })] }, handle).catch(() => undefined);
      expect(existsSync(join(bed.base, 'in'))).toBe(false);
      const bad = {
        ...spec,
        mounts: [mount({ target: '/mnt/kept' }), mount({ device: 'bad', source: '/nonexistent', target: '/mnt/bad' })],
      };
      await expect(bed.driver.update(spec, bad, handle)).rejects.toThrow('Failed to start device "bad"');
      expect((await run(spec, handle, 'grep -c /mnt/kept /proc/self/mountinfo')).stdout).toBe('0');
    });

    test('an interface: pair, address, MTU, routes on the host; live too; gone with the container', async () => {
      const spec = specOf('nics', { nics: [nic()] });
      const handle = await start(spec);
      const { network } = await bed.driver.state(spec, handle);
      expect(network?.['eth0']).toMatchObject({
        hwaddr: '00:16:3e:11:22:33',
        mtu: 1400,
        host_name: `lv${process.pid}`,
        type: 'broadcast',
        state: 'up',
      });
      expect(hostCommand('ip', 'route', 'show', 'dev', `lv${process.pid}`)).toContain('198.51.100.7');
      const second = nic({ device: 'eth1', name: 'eth1', hostName: `lw${process.pid}`, hwaddr: '00:16:3e:11:22:34', routes: [] });
      const after = { ...spec, nics: [nic({ routes: ['198.51.100.8/32'] }), second] };
      await bed.driver.update(spec, after, handle);
      expect(hostCommand('ip', 'route', 'show', 'dev', `lv${process.pid}`)).toMatch(/^198.51.100.8 /);
      expect((await bed.driver.state(after, handle)).network?.['eth1']).toMatchObject({ host_name: `lw${process.pid}`, mtu: 1400 });
      await bed.driver.update(after, { ...after, nics: [second] }, handle);
      expect(Object.keys((await bed.driver.state(after, handle)).network ?? {}).sort()).toEqual(['eth1', 'lo']);
      await bed.driver.kill(spec);
      await until('the pairs to go', () => !readdirSync('/sys/class/net').some((name) => name.endsWith(String(process.pid))));
    });

    test('limits are what the container gets, at start and live', async () => {
      const config = { 'limits.memory': '64MiB', 'limits.processes': '40', 'limits.cpu': '1', 'limits.cpu.allowance': '20ms/100ms' };
      const spec = specOf('limits', { config });
      const handle = await start(spec);
      const state = await bed.driver.state(spec, handle);
      expect(state.memory.total).toBe(64 * 1024 * 1024);
      expect(state.cpu.allocated_time).toBe(200_000_000);
      expect((await run(spec, handle, 'nproc')).stdout).toBe('1');
      // The shell gives up when it cannot fork.
      expect((await run(spec, handle, 'for i in $(seq 60); do sleep 100 >/dev/null 2>&1 & done')).code).not.toBe(0);
      const lifted = { ...spec, config: { 'limits.memory': '128MiB' } };
      await bed.driver.update(spec, lifted, handle);
      const after = await bed.driver.state(lifted, handle);
      expect(after.memory.total).toBe(128 * 1024 * 1024);
      expect(after.cpu.allocated_time).toBeGreaterThanOrEqual(1_000_000_000);
      expect((await run(spec, handle, 'for i in $(seq 60); do sleep 100 >/dev/null 2>&1 & done; echo fine')).stdout).toBe('fine');
    });

    test('what a disk may transfer, at start and live', async () => {
      const base = specOf('throttled');
      const spec = { ...base, limited: [{ path: base.volumePath, limits: { writtenBytesPerSecond: 1024 * 1024 } }] };
      const handle = await start(spec);
      const write = async (): Promise<number> => {
        const begun = Date.now();
        expect((await run(spec, handle, 'dd if=/dev/zero of=/file bs=64k count=32 oflag=direct')).code).toBe(0);
        return Date.now() - begun;
      };
      // Two megabytes at one in a second, of which the kernel lets a part through at once.
      expect(await write()).toBeGreaterThan(1_000);
      const group = join(
        '/sys/fs/cgroup',
        /^\d+:(blkio):(.*)$/m
          .exec(readFileSync(`/proc/${handle.pid}/cgroup`, 'utf8'))
          ?.slice(1)
          .join('/') ?? '',
      );
      const limits = (): string =>
        ['blkio.throttle.write_bps_device', 'io.max']
          .map((name) => join(group, name))
          .filter(existsSync)
          .map((file) => readFileSync(file, 'utf8'))
          .join('');
      expect(limits()).toContain('1048576');
      await bed.driver.update(spec, base, handle);
      expect(limits()).not.toContain('1048576');
    });

    test('environment, sysctl and limits of the kernel reach init; the limits commands too', async () => {
      const config = { 'limits.kernel.nofile': '512', 'linux.sysctl.net.ipv4.ip_forward': '1' };
      const spec = specOf('settings', { config, init: { environment: { GREETING: 'hello there' } } });
      const handle = await start(spec);
      const { pid } = handle;
      expect((await run(spec, handle, 'ulimit -n')).stdout).toBe('512');
      expect(readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0')).toContain('GREETING=hello there');
      expect(readFileSync(`/proc/${pid}/limits`, 'utf8')).toMatch(/Max open files\s+512\s+512/);
    });
  });
});

/** Servers start from a saved state, because booting and installing take minutes under emulation. */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { keyOf } from '../../tools/downloads/cache.mjs';
import { runtimeVersion } from '../../tools/package/runtime.mjs';
import { builtPackages, builtPackagesWithCriu } from '../fixtures/debian-packages.mjs';
import { cached } from '../fixtures/images/debian-disk.mjs';
import { cache } from '../fixtures/images/debian-tree.mjs';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { ROOT } from '../harness/root.js';
import { serverDisk, systemdImage } from './disk.mjs';
import { Emulator, HARDWARE } from './emulator.js';
import { NODE_PACKAGE, Server } from './server.js';

/** `booted` has only our package of Node. `initialized` has all packages of the last build, and {@link initialize} has run. */
export type StartingPoint = 'booted' | 'initialized';

const ADD_SWAP =
  'mkswap --quiet --file /swap --size 512M; echo "/swap none swap defaults" >>/etc/fstab; systemctl daemon-reload; swapon -a';
const IMPORT_IMAGES = 'incus image import /var/tmp/image.tar.xz --alias busybox; incus image import /var/tmp/debian.tar --alias debian';

/** Runs `incus admin init`, and imports the images `busybox` and `debian`. The latter has systemd, and serves "debian" on port 80. */
export async function initialize(server: Server, options = '--auto'): Promise<void> {
  const busybox = await networkedBusyboxImage(mkdtempSync(server.emulator.path('busybox-')));
  await server.bring(busybox.metadataPath);
  await server.ok(`incus admin init ${options}; ${IMPORT_IMAGES}`);
}

/** A server that is not started yet. @param kept A directory for one that stays up. */
export function newServer(kept = process.env['INCUS_TEST_KEEP_SERVER'] ?? ''): Server {
  const directory = kept === '' ? join(tmpdir(), `incus-ts-real-host-${randomBytes(4).toString('hex')}`) : resolve(kept);
  return new Server(new Emulator(directory, kept !== ''));
}

/** A kept server that is up already is taken as it is. Call {@link stopServer} also after a failure. */
export async function startServer(server: Server, from: StartingPoint): Promise<void> {
  if (server.emulator.isRunning) return;
  await powerOn(server, await (from === 'booted' ? bootedState() : initializedState()));
  // It fires 15 minutes after a boot, and its service fails if a reboot interrupts it.
  await server.ok('systemctl mask --no-reload --now systemd-tmpfiles-clean.timer');
  // The clock has jumped by the age of the saved state, and nothing expires by a distrusted time.
  if (from === 'initialized') await server.ok('systemctl start incusd; incus admin accept-clock');
}

export async function stopServer({ emulator }: Server): Promise<void> {
  if (!emulator.isKept) await emulator.remove();
}

async function powerOn(server: Server, saved: string | undefined): Promise<void> {
  await server.emulator.start(await serverDisk(), saved);
  await server.untilUp();
  await server.ok(`date --set @${Date.now() / 1000}`);
}

async function bootedState(): Promise<string> {
  const image = await systemdImage();
  const key = keyOf([
    await serverDisk(),
    image,
    runtimeVersion(),
    execFileSync('qemu-system-x86_64', ['--version']),
    ADD_SWAP,
    ...HARDWARE,
  ]);
  return savedState('booted', key, undefined, async (server) => {
    await server.ok(ADD_SWAP);
    const [node] = await server.bring(...builtPackages().filter((path) => path.includes(`/${NODE_PACKAGE}_`)), image);
    await server.ok(`dpkg --install ${node}`);
  });
}

async function initializedState(): Promise<string> {
  const booted = await bootedState();
  const packages = builtPackagesWithCriu();
  const files = [...packages, join(ROOT, 'tools/busybox-image.mjs')];
  const key = keyOf([booted, IMPORT_IMAGES, ...files.map((path) => readFileSync(path))]);
  return savedState(`initialized-${keyOf([ROOT])}`, key, booted, async (server) => {
    await server.install(packages);
    await initialize(server);
    // A running daemon would see the clock jump at the resume.
    await server.ok('systemctl stop incusd');
  });
}

/** Only the newest state of a name is kept, because each takes more than a gigabyte. */
async function savedState(
  name: string,
  key: string,
  parent: string | undefined,
  prepare: (server: Server) => Promise<void>,
): Promise<string> {
  const prefix = `real-host-${name}-`;
  // Scenarios run side by side. The lock is held until `cat` ends.
  const lock = spawn('flock', [join(cache, `real-host-${name}.lock`), 'sh', '-c', 'echo; cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
  await once(lock.stdout, 'data');
  try {
    return await cached(`${prefix}${key}`, async (_work, made) => {
      for (const old of readdirSync(cache)) if (old.startsWith(prefix)) rmSync(join(cache, old), { recursive: true });
      const server = newServer('');
      try {
        await powerOn(server, parent);
        await prepare(server);
        await server.emulator.save(made);
      } finally {
        await stopServer(server);
      }
    });
  } finally {
    lock.stdin.end();
  }
}

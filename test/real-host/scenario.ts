import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { describeUnless, lacks } from '../fixtures/skip.js';
import { serveRegistry } from './registry.js';
import { newServer, type StartingPoint, startServer, stopServer } from './saved-states.js';
import type { Server } from './server.js';

export interface ScenarioOptions {
  readonly from: StartingPoint;
  /** The AppArmor denials that the scenario provokes, as the kernel logs them. */
  readonly expectedDenials?: readonly RegExp[];
}

const TIMEOUT_MS = 3_600_000;
/** The ID of systemd's message "Failed with result". Unlike `systemctl --failed`, the journal also covers shutdowns and restarted units. */
const UNIT_FAILED = 'd9b373ed55a64feb8242e02dbe79a49c';
/** LXCFS can exit with status 1 at a shutdown. If it stays failed, `systemctl --failed` still shows it. */
const LXCFS_STOPPED = "lxcfs.service: Failed with result 'exit-code'.";

const obstacle =
  process.getuid?.() === 0 && process.arch === 'x64'
    ? lacks('mmdebstrap', 'qemu-system-x86_64', 'dpkg-shlibdeps', 'dnsmasq', 'busybox', 'socat', 'ssh', 'curl')
    : 'needs root on amd64';

/** Declares tests that share one server, in their order, and two last tests of its journal. */
export function scenario(title: string, { from, expectedDenials = [] }: ScenarioOptions, declareTests: (server: Server) => void): void {
  jest.setTimeout(TIMEOUT_MS);
  describeUnless(obstacle)(title, () => {
    const server = newServer();
    let stopRegistry: (() => Promise<void>) | undefined;

    beforeAll(async () => {
      await startServer(server, from);
      stopRegistry = await serveRegistry(server);
    });

    afterAll(async () => {
      await stopServer(server);
      await stopRegistry?.();
    });

    declareTests(server);

    test('AppArmor has denied nothing unexpected', async () => {
      const lines = (await server.ok('journalctl -q -o cat _TRANSPORT=kernel _TRANSPORT=audit | grep apparmor=')).split('\n');
      const denials = lines.filter((line) => line.includes('apparmor="DENIED"'));
      expect(denials.filter((line) => !expectedDenials.some((pattern) => pattern.test(line)))).toEqual([]);
    });

    test('no unit of the server has failed', async () => {
      const failures = await server.ok(`systemctl --failed --quiet; journalctl -q -o cat MESSAGE_ID=${UNIT_FAILED}`);
      expect(failures.replaceAll(LXCFS_STOPPED, '').trim()).toBe('');
    });
  });
}

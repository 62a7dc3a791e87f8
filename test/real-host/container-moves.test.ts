/** `INCUS_TEST_MOVES` is the number of moves. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { expect, test } from '@jest/globals';
import { until } from '../fixtures/until.js';
import { addTwin, TWIN_DIR } from './cluster.js';
import { scenario } from './scenario.js';
import type { Server } from './server.js';

const MOVES = Number(process.env['INCUS_TEST_MOVES'] ?? 2);
const QUESTION_MS = 1_000;
/** TCP waits up to two minutes before it repeats what was lost during a move. */
const ANSWER_MS = 180_000;
const DIRECTORIES = { server: '/var/lib/incus', twin: TWIN_DIR };

/** One connection from the guest `client` to a shell in `mover`, which counts in its memory. It is in use all the time. */
class Conversation {
  private readonly answers: string[] = [];
  private asked = 0;
  private readonly child;
  private readonly timer = setInterval(() => this.send('counted'), QUESTION_MS);

  constructor({ emulator }: Server) {
    this.child = spawn(emulator.path('run'), ['incus exec client -- nc mover 7000'], { stdio: ['pipe', 'pipe', 'inherit'] });
    this.child.stdin.on('error', () => undefined);
    createInterface({ input: this.child.stdout }).on('line', (line) => this.answers.push(line));
  }

  /** Also checks that no earlier answer was lost or repeated. @param words For `echo`. */
  async ask(words: string): Promise<string> {
    const count = this.send(words);
    await until(() => this.answers.length >= count || this.child.exitCode !== null, ANSWER_MS, `the answer to ${words}`);
    const numbers = this.answers.slice(0, count).map((answer) => Number.parseInt(answer, 10));
    expect(numbers).toEqual(Array.from({ length: count }, (_, index) => index + 1));
    return this.answers[count - 1]?.replace(/^\d+ /, '') ?? '';
  }

  end(): void {
    clearInterval(this.timer);
    this.child.kill();
  }

  private send(words: string): number {
    this.child.stdin.write(`echo $((count += 1)) ${words}\n`);
    return ++this.asked;
  }
}

scenario('containers that move with their memory', { from: 'initialized' }, (server) => {
  test('a second member joins, and both have a mesh network', async () => {
    await addTwin(server);
    await server.ok('incus network create net0 --type=mesh ipv6.address=none');
  });

  test(`a container keeps its connection and its confinement through ${MOVES} moves`, async () => {
    await server.ok(`incus launch busybox client --network net0 --target server
      incus launch busybox mover --network net0 --target server -c migration.stateful=true -c limits.memory=200MiB
      incus exec mover -- sh -c 'setsid nc -ll -p 7000 -e /bin/sh </dev/null >/dev/null 2>&1 &'
      cd /var/lib/incus/containers/mover/rootfs; mknod -m 666 zero c 1 5; mknod -m 666 kmsg c 1 11`);
    await server.eventually('incus exec client -- ping -c 1 mover');
    const conversation = new Conversation(server);
    try {
      expect(await conversation.ask('connected')).toBe('connected');
      for (let move = 1; move <= MOVES; move++) {
        const target = move % 2 === 1 ? 'twin' : 'server';
        const host = await server.ok(`incus move mover --target ${target} --quiet # ${move}
          read -r pid _ <${DIRECTORIES[target]}/run/mover/init
          cat /proc/$pid/attr/apparmor/current /sys/fs/cgroup/lxc.payload.mover*/memory.max`);
        expect(host).toMatch(/^(lxc-incus-mover-\w+)\/\/&:\1:unconfined \(enforce\)\n209715200$/);
        expect(await conversation.ask('$(head -c 3 /zero | wc -c) $( (true >/kmsg) 2>&1)')).toMatch(/^3 .*Operation not permitted$/);
      }
    } finally {
      conversation.end();
    }
  });

  test('neither member keeps anything of it after its deletion', async () => {
    await server.ok('incus delete -f mover client');
    const places = Object.values(DIRECTORIES).map((directory) => `${directory}/storage-pools/default/containers`);
    const left = await server.ok(`ls /sys/fs/cgroup /sys/kernel/security/apparmor/policy/namespaces ${places.join(' ')}; ps -e -o args`);
    expect(left).not.toMatch(/\bmover\b|sidecar revive/);
  });
});

import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { launchOnOvn, startOvnDaemon } from '../fixtures/ovn-daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** An address that passes from one instance to the next, in a real OVN. Needs root and Debian's packages of OVN. */

jest.setTimeout(180_000);

let stack: OvnStack;
let daemon: TestDaemon;

const ok = (line: string): string => daemon.ok(line.split(' '));

describeUnless(ovnMissing())('an OVN network with l3only', () => {
  beforeAll(async () => {
    stack = await OvnStack.start();
    await networkedBusyboxImage(stack.dir);
    daemon = await startOvnDaemon(stack, stack.dir);
    ok('network create blue --type=ovn ipv4.address=10.118.0.1/24 ipv4.l3only=true ipv4.nat=true ipv6.address=none');
  });
  afterAll(async () => {
    await daemon.dispose();
    await stack.stop();
  });

  test('the router reaches the new owner of an address', async () => {
    const reachesRouter = (name: string): boolean => daemon.incus(`exec ${name} -- ping -c1 -W1 10.118.0.1`.split(' ')).status === 0;
    for (const name of ['first', 'second']) {
      launchOnOvn(daemon, name, 'blue', ['ipv4.address=10.118.0.11']);
      ok(`exec ${name} -- ip route replace 10.118.0.1 dev eth0`);
      await until(() => reachesRouter(name), 20_000, `the router to answer ${name}`);
      expect(stack.sbctl('--bare', '--columns=mac', 'find', 'MAC_Binding', 'ip=10.118.0.11').trim()).toBe(
        ok(`config get ${name} volatile.eth0.hwaddr`).trim(),
      );
      ok(`delete --force ${name}`);
    }
  });
});

/** A round on one protected stack. After each step it runs on one member with its content, would fail over, and is backed up. */
import assert from 'node:assert/strict';
import { messageOf } from '@incus/base/fault.js';
import type { Seeded } from '../../simulation/seeded.js';
import type { OperatedCluster } from '../cluster.js';
import type { Finding } from '../script.js';
import { addRepository, deleteRepository } from '../steps/backups.js';
import type { Try } from '../tally.js';
import { MEMBERS, REPOSITORY } from '../world.js';
import { begin, type Beginning } from './beginnings.js';
import { COMMAND_STEPS } from './command-steps.js';
import { EVENT_STEPS } from './event-steps.js';
import { FILE_STEPS } from './file-steps.js';
import { ProtectedStack } from './protected-stack.js';

/** Each step as often as its weight says. */
const LOTS = Object.entries({ ...COMMAND_STEPS, ...FILE_STEPS, ...EVENT_STEPS }).flatMap(([kind, [weight, take]]) =>
  Array.from({ length: 2 * weight }, () => ({ kind, take })),
);

export interface ProtectedOptions extends Beginning {
  readonly signal?: AbortSignal | undefined;
  readonly onStep?: ((kind: string, ms: number) => void) | undefined;
}

export class ProtectedRound {
  readonly tries: Try[] = [];
  private readonly stack: ProtectedStack;

  constructor(
    cluster: OperatedCluster,
    random: Seeded,
    private readonly options: ProtectedOptions,
  ) {
    this.stack = new ProtectedStack(cluster, random);
  }

  get script(): readonly string[] {
    return this.stack.script;
  }

  async run(steps: number): Promise<Finding | undefined> {
    const { stack, options } = this;
    let kind = 'protect a stack';
    const began = new Date().toISOString();
    try {
      await stack.send(addRepository().command, REPOSITORY);
      await begin(stack, options);
      await stack.addAddresses();
      await stack.check();
      for (let count = 0; count < steps && options.signal?.aborted !== true; count++) {
        const step = stack.random.pick(LOTS);
        const startMs = performance.now();
        kind = step.kind;
        stack.via = stack.random.pick(MEMBERS);
        stack.script.push(`# ${kind}`);
        await step.take(stack);
        await stack.check();
        this.tries.push({ kind, ending: 'succeeded' });
        options.onStep?.(kind, performance.now() - startMs);
      }
      kind = 'delete a protected stack';
      await this.deleteAll();
      return undefined;
    } catch (error) {
      return { title: `${kind}: the result is wrong`, details: [messageOf(error), ...stack.cluster.errorsSince(began)] };
    }
  }

  private async deleteAll(): Promise<void> {
    const { stack } = this;
    await stack.incus('stack down shop --volumes --yes', deleteRepository().command);
    await stack.incus('config set cluster.healing_threshold= cluster.offline_threshold=');
    await stack.eventually('the leases to end, and the pools to be empty', async () => {
      assert.equal(await stack.cluster.count(stack.via, 'nodes_leases'), 0);
      const { instances, volumes, networks, strays } = await stack.cluster.observe(stack.via, true);
      assert.deepEqual(Object.keys({ ...instances, ...volumes, ...networks, ...strays }), []);
    });
  }
}

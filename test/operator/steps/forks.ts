/** Forks and detached commands. */
import assert from 'node:assert/strict';
import { isBroken, isInService, putInstance, putVolume } from '../relations.js';
import { get, type Instance, instanceKey, requireThat, SHARED_POOL, volumeKey, type World } from '../world.js';
import { copyOf } from './copies.js';
import { inProject, type StepKind, UNINTERRUPTED } from './step.js';
import { INSTANCE } from './targets.js';

/** Each volume is copied once, and depends on the first of its disks. */
function putFork(world: World, parent: Instance, name: string): void {
  const fork = copyOf(parent, { name, snapshots: {}, dependents: {}, hints: {} });
  const copies: Record<string, string> = {};
  for (const disk of Object.keys(parent.disks).sort()) {
    const key = get(parent.disks, disk);
    const source = world.volumes[key];
    if (source === undefined) continue;
    if (!(key in copies)) {
      const volume = { ...source, name: `${name}-${disk}`, snapshots: {}, hints: {} };
      putVolume(world, volume);
      copies[key] = volumeKey(volume);
      fork.dependents[disk] = true;
    }
    fork.disks[disk] = get(copies, key);
  }
  putInstance(world, fork);
}

const isRunningContainer = ({ type, status }: Instance): boolean => type === 'container' && status === 'Running';

export const FORK_STEPS: Record<string, StepKind> = {
  fork: {
    weight: 3,
    route: `POST ${INSTANCE}/x-forks`,
    choose(choice) {
      // The model lacks the marks of copies in shared pools. A real VM is empty here, so its fork would wait for an agent.
      const suits = ({ type, disks }: Instance): boolean =>
        (type === 'container' || !choice.host.isReal) &&
        Object.values(disks).every((key) => choice.world.volumes[key]?.pool !== SHARED_POOL);
      const from = choice.instance(suits);
      requireThat(suits(from), 'an instance whose fork the model knows');
      const drawn = [...new Set([choice.instancePlace().name, choice.instancePlace().name])];
      const free = drawn.filter((name) => !(instanceKey({ ...from, name }) in choice.world.instances));
      const names = free.length > 0 ? free : drawn;
      return {
        // Its recovery comes later than the operator's comparison. `workflow-kills.test.ts` interrupts it.
        ...UNINTERRUPTED,
        command: `fork ${from.name} ${names.join(' ')} --no-start ${inProject(from)}`,
        effect(world) {
          const parent = get(world.instances, from.key);
          requireThat(isInService(world, parent.member), 'a member in service');
          for (const name of names) putFork(world, parent, name);
        },
        mayFail: (world) => ({ 'a device leads nowhere': isBroken(get(world.instances, from.key)) }),
      };
    },
  },
  'detach a command': {
    weight: 2,
    route: `POST ${INSTANCE}/x-commands`,
    laterRoutes: [`POST ${INSTANCE}/x-commands/{id}/signal`, `DELETE ${INSTANCE}/x-commands/{id}`],
    choose(choice) {
      requireThat(choice.host.isReal, 'real containers');
      const { key, name, project } = choice.instance(isRunningContainer);
      const where = `${inProject({ project })} ${name}`;
      return {
        ...UNINTERRUPTED,
        command: `exec --detach ${where} -- sleep 1000`,
        effect: (world) => requireThat(isRunningContainer(get(world.instances, key)), 'a running container'),
        async followUp(then, output) {
          const id = output.trim();
          const url = `/1.0/instances/${name}/x-commands/${id}?project=${project}`;
          await then.expectRefusal(`command delete ${where} ${id}`, /still running/);
          await then.run(`command signal ${where} ${id}`);
          await then.expectRefusal(`command wait ${where} ${id}`, /^$/);
          await then.expectFields(url, { status: 'Exited', exit_code: 143 });
          await then.run(`command delete ${where} ${id}`);
          assert.equal(await then.run(`command list ${where} --format csv`), '');
        },
      };
    },
  },
};

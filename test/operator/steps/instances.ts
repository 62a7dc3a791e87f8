import {
  add,
  ANY,
  BLANK,
  get,
  type Instance,
  instanceKey,
  MEMBERS,
  NOTHING,
  POOLS,
  PROJECTS,
  reaches,
  take,
  type World,
} from '../world.js';
import { type Choice, requireThat, type Step, type StepKind } from './step.js';

const newName = (choice: Choice): string => choice.name('op', 4);
const put = (world: World, instance: Instance): void => add(world.instances, instanceKey(instance), instance);
const hasDisks = ({ disks }: Instance): boolean => Object.keys(disks).length > 0;
export const isBroken = ({ disks, nics }: Pick<Instance, 'disks' | 'nics'>): boolean =>
  Object.values({ ...disks, ...nics }).includes(NOTHING);

function stopped(world: World, key: string): Instance {
  requireThat(get(world.instances, key).status === 'Stopped', 'a stopped instance');
  return get(world.instances, key);
}

/** A copy is a different instance: its devices lead to whatever has their names where it is. */
function copyOf(source: Instance, changes: Partial<Instance>): Instance {
  const copy = structuredClone({ ...source, status: 'Stopped', ...changes });
  for (const { disks, nics } of [copy, ...Object.values(copy.snapshots)])
    for (const devices of [disks, nics]) for (const name of Object.keys(devices)) devices[name] = ANY;
  return copy;
}

function move(choice: Choice, flag: string, field: 'member' | 'pool' | 'project', values: readonly string[]): Step {
  const { name, key, scope, [field]: present } = choice.instance();
  const [value, only] = [choice.of(values.filter((one) => one !== present)), choice.flag('--instance-only')];
  return {
    command: `move ${name} ${name} ${flag} ${value} --stateless ${only} ${scope}`,
    effect(world) {
      const instance = take(world.instances, key);
      put(world, { ...instance, [field]: value, snapshots: only ? {} : instance.snapshots });
    },
    mayFail(world) {
      const instance = get(world.instances, key);
      const losesVolume = Object.values(instance.disks).some((disk) => !reaches({ ...instance, [field]: value }, world.volumes[disk]));
      return instance[field] === value || losesVolume || isBroken(instance) || (field !== 'member' && instance.status !== 'Stopped');
    },
  };
}

function power(choice: Choice, verb: string, status: string): Step {
  const { name, key, scope, type } = choice.instance();
  requireThat(!choice.isReal || type === 'container', 'a container, because an emulated VM is slow');
  return {
    command: `${verb} ${name} ${scope}`,
    effect(world) {
      const instance = get(world.instances, key);
      requireThat(instance.status !== status, 'a different state');
      requireThat(status === 'Stopped' || !isBroken(instance), 'the volumes and networks of its devices');
      instance.status = status;
    },
  };
}

export const INSTANCE_STEPS: Record<string, StepKind> = {
  create: {
    weight: 4,
    choose(choice) {
      const place = { name: newName(choice), project: choice.of(PROJECTS), member: choice.of(MEMBERS), pool: choice.of(POOLS) };
      const vm = choice.flag('--empty --vm --device root,size=1MiB');
      const storage = place.pool === 'default' ? '' : vm ? `--device root,pool=${place.pool}` : `--storage ${place.pool}`;
      const type = vm ? 'virtual-machine' : 'container';
      return {
        command: `create ${vm || 'tiny'} ${place.name} --project ${place.project} --target ${place.member} ${storage}`,
        effect: (world) =>
          put(world, { ...place, type, status: 'Stopped', marker: BLANK, profiles: ['default'], disks: {}, nics: {}, snapshots: {} }),
      };
    },
  },
  delete: {
    weight: 4,
    choose(choice) {
      const { name, key, scope } = choice.instance();
      return { command: `delete ${name} ${scope}`, effect: (world) => take(world.instances, instanceKey(stopped(world, key))) };
    },
  },
  start: { weight: 2, choose: (choice) => power(choice, 'start', 'Running') },
  stop: { weight: 4, choose: (choice) => power(choice, 'stop --force', 'Stopped') },
  rename: {
    weight: 2,
    choose(choice) {
      const [{ name, key, scope }, to] = [choice.instance(), newName(choice)];
      return {
        command: `rename ${name} ${to} ${scope}`,
        effect(world) {
          put(world, { ...stopped(world, key), name: to });
          take(world.instances, key);
        },
      };
    },
  },
  'move to a member': { weight: 4, choose: (choice) => move(choice, '--target', 'member', MEMBERS) },
  'move to a pool': { weight: 2, choose: (choice) => move(choice, '--storage', 'pool', POOLS) },
  'move to a project': { weight: 2, choose: (choice) => move(choice, '--target-project', 'project', PROJECTS) },
  copy: {
    weight: 3,
    choose(choice) {
      const { name, key, scope } = choice.instance();
      const [to, member, only] = [newName(choice), choice.of(MEMBERS), choice.flag('--instance-only')];
      return {
        command: `copy ${name} ${to} --target ${member} --stateless ${only} ${scope}`,
        effect: (world) => put(world, copyOf(get(world.instances, key), { name: to, member, ...(only ? { snapshots: {} } : {}) })),
        mayFail: ({ instances }) =>
          isBroken(get(instances, key)) || (hasDisks(get(instances, key)) && get(instances, key).member !== member),
      };
    },
  },
  refresh: {
    weight: 4,
    choose(choice) {
      const [from, to] = [choice.instance(), choice.instance()];
      return {
        command: `copy ${from.name} ${to.name} --refresh --target-project ${to.project} ${from.scope}`,
        effect(world) {
          const source = get(world.instances, from.key);
          const target = to.key in world.instances ? stopped(world, to.key) : { ...source, member: ANY };
          requireThat(source !== target && source.type === target.type, 'a different instance of the same type');
          world.instances[to.key] = copyOf(source, { project: to.project, name: to.name, member: target.member, pool: target.pool });
        },
        mayFail: ({ instances }) => isBroken(get(instances, from.key)) || hasDisks(get(instances, from.key)),
      };
    },
  },
  rebuild: {
    weight: 1,
    choose(choice) {
      const { name, key, scope, type } = choice.instance();
      return {
        command: `rebuild ${type === 'container' ? 'tiny' : '--empty'} ${name} ${scope}`,
        effect: (world) => (stopped(world, key).marker = BLANK),
        mayFail: ({ instances }) => Object.keys(get(instances, key).snapshots).length > 0 || get(instances, key).type !== type,
      };
    },
  },
  snapshot: {
    weight: 6,
    choose(choice) {
      const [{ name, key, scope }, snapshot] = [choice.instance(), choice.name('s')];
      return {
        command: `snapshot create ${name} ${snapshot} ${scope}`,
        effect(world) {
          const { snapshots, marker, disks, nics } = get(world.instances, key);
          add(snapshots, snapshot, structuredClone({ marker, disks, nics }));
        },
      };
    },
  },
  'rename a snapshot': {
    weight: 1,
    choose(choice) {
      const { name, key, scope, snapshots } = choice.instance();
      const [from, to] = [choice.keyOf(snapshots), choice.name('s')];
      return {
        command: `snapshot rename ${name} ${from} ${to} ${scope}`,
        effect(world) {
          const present = get(world.instances, key).snapshots;
          add(present, to, get(present, from));
          take(present, from);
        },
      };
    },
  },
  'delete a snapshot': {
    weight: 2,
    choose(choice) {
      const { name, key, scope, snapshots } = choice.instance();
      const snapshot = choice.keyOf(snapshots);
      return {
        command: `snapshot delete ${name} ${snapshot} ${scope}`,
        effect: (world) => take(get(world.instances, key).snapshots, snapshot),
      };
    },
  },
  restore: {
    weight: 5,
    choose(choice) {
      const { name, key, scope, snapshots } = choice.instance();
      const snapshot = choice.keyOf(snapshots);
      const snapshotIn = (world: World) => get(get(world.instances, key).snapshots, snapshot);
      return {
        command: `snapshot restore ${name} ${snapshot} ${scope}`,
        effect: (world) => Object.assign(get(world.instances, key), structuredClone(snapshotIn(world))),
        // It could not start again.
        mayFail: (world) => get(world.instances, key).status === 'Running' && isBroken(snapshotIn(world)),
      };
    },
  },
  export: {
    weight: 2,
    choose(choice) {
      const [{ name, key, scope }, file] = [choice.instance(), `${choice.name('instance', 1e6)}.tar.gz`];
      return {
        command: `export ${name} ${file} ${scope}`,
        effect: (world, exports) => (exports.instances[file] = copyOf(get(world.instances, key), {})),
      };
    },
  },
  import: {
    weight: 3,
    choose(choice) {
      const file = choice.keyOf(choice.exports.instances);
      const place = { name: newName(choice), project: choice.of(PROJECTS), pool: choice.of(POOLS) };
      const { profiles } = get(choice.exports.instances, file);
      return {
        command: `import ${file} ${place.name} --storage ${place.pool} --project ${place.project}`,
        effect: (world, exports) => put(world, copyOf(get(exports.instances, file), { ...place, member: ANY })),
        // A profile may hold limits, without which the instance must not run.
        mayFail: (world) => profiles.some((profile) => profile !== 'default' && !(profile in world.profiles)),
      };
    },
  },
};

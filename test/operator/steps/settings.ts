/** Profiles, networks and devices. */
import { add, follow, get, take, type World } from '../world.js';
import { isBroken } from './instances.js';
import { type Choice, requireThat, type StepKind } from './step.js';

const isUsed = ({ instances }: World, name: string): boolean =>
  Object.values(instances).some(({ profiles, nics }) => [...profiles, ...Object.values(nics)].includes(name));

function lifeOf(noun: 'profile' | 'network', options: string): Record<string, StepKind> {
  const kind = `${noun}s` as const;
  const newName = (choice: Choice): string => choice.name(noun, 2);
  return {
    [`create a ${noun}`]: {
      weight: 1,
      choose(choice) {
        requireThat(!choice.isReal || noun !== 'network', 'a host for each member');
        const name = newName(choice);
        return { command: `${noun} create ${name} ${options}`, effect: (world) => add(world[kind], name, true) };
      },
    },
    [`rename a ${noun}`]: {
      weight: 1,
      choose(choice) {
        const [from, to] = [choice.keyOf(choice.world[kind]), newName(choice)];
        return {
          command: `${noun} rename ${from} ${to}`,
          effect(world) {
            add(world[kind], to, get(world[kind], from));
            take(world[kind], from);
            follow(world, 'nics', from, to);
            for (const instance of Object.values(world.instances))
              instance.profiles = instance.profiles.map((one) => (one === from ? to : one));
          },
          // Incus renames no network in a cluster.
          mayFail: () => noun === 'network',
        };
      },
    },
    [`delete a ${noun}`]: {
      weight: 2,
      choose(choice) {
        const name = choice.keyOf(choice.world[kind]);
        return {
          command: `${noun} delete ${name}`,
          effect(world) {
            requireThat(!isUsed(world, name), `an unused ${noun}`);
            take(world[kind], name);
          },
        };
      },
    },
  };
}

export const SETTING_STEPS: Record<string, StepKind> = {
  ...lifeOf('profile', ''),
  ...lifeOf('network', 'ipv4.address=none ipv6.address=none'),
  'assign profiles': {
    weight: 2,
    choose(choice) {
      const { name, key, scope } = choice.instance();
      const more = Object.keys(choice.world.profiles).filter((profile) => choice.flag(profile));
      return {
        command: `profile assign ${name} ${['default', ...more].join()} ${scope}`,
        effect(world) {
          for (const profile of more) get(world.profiles, profile);
          get(world.instances, key).profiles = ['default', ...more];
        },
      };
    },
  },
  'add a NIC': {
    weight: 3,
    choose(choice) {
      const [{ name, key, scope }, network] = [choice.instance(), choice.keyOf(choice.world.networks)];
      return {
        command: `config device add ${name} eth0 nic network=${network} ${scope}`,
        effect(world) {
          get(world.networks, network);
          add(get(world.instances, key).nics, 'eth0', network);
        },
        mayFail: ({ instances }) => isBroken(get(instances, key)),
      };
    },
  },
  'remove a device': {
    weight: 8,
    choose(choice) {
      const { name, key, scope, disks, nics } = choice.instance();
      const device = choice.keyOf({ ...disks, ...nics });
      return {
        command: `config device remove ${name} ${device} ${scope}`,
        effect: (world) => take(get(world.instances, key)[device in disks ? 'disks' : 'nics'], device),
      };
    },
  },
};

/** Profiles and networks. */
import { followProfile, replaceProfile } from '../relations.js';
import { add, get, requireThat, take } from '../world.js';
import { inProject, type Step, type StepKind } from './step.js';
import { removeObjectsBelow } from './network-objects.js';

/** Its DNS server asks nobody else. */
const MESH = '--type=mesh raw.dnsmasq=no-resolv';
const BRIDGE = 'ipv4.address=none ipv6.address=none';

export const createProfile = (name: string): Step => ({
  command: `profile create ${name}`,
  effect: (world) => add(world.profiles, name, ''),
});

export const deleteProfile = (name: string): Step => ({
  command: `profile delete ${name}`,
  effect(world, archive) {
    requireThat(!Object.values(world.instances).some(({ profiles }) => profiles.includes(name)), 'an unused profile');
    take(world.profiles, name);
    followProfile(archive, name, null);
  },
});

export const deleteNetwork = (name: string): Step => ({
  command: `network delete ${name}`,
  effect(world) {
    const used = [world.profiles, ...Object.values(world.instances).map(({ nics }) => nics)].flatMap((nics) => Object.values(nics));
    requireThat(!used.includes(name), 'an unused network');
    take(world.networks, name);
    removeObjectsBelow(world, `networks/${name}`);
  },
});

export const SETTING_STEPS: Record<string, StepKind> = {
  'create a profile': { weight: 2, route: 'POST /1.0/profiles', choose: (choice) => createProfile(choice.name('profile', 2)) },
  'rename a profile': {
    weight: 1,
    route: 'POST /1.0/profiles/{name}',
    choose(choice) {
      const [from, to] = [choice.keyOf(choice.world.profiles), choice.name('profile', 3)];
      return {
        command: `profile rename ${from} ${to}`,
        effect(world, archive) {
          add(world.profiles, to, get(world.profiles, from));
          take(world.profiles, from);
          replaceProfile(Object.values(world.instances), from, to);
          followProfile(archive, from, to);
        },
      };
    },
  },
  'delete a profile': {
    weight: 2,
    route: 'DELETE /1.0/profiles/{name}',
    choose: (choice) => deleteProfile(choice.keyOf(choice.world.profiles)),
  },
  'add or remove the NIC of a profile': {
    weight: 2,
    route: 'PUT /1.0/profiles/{name}',
    choose(choice) {
      const [name, present] = choice.of(Object.entries(choice.world.profiles));
      const network = present === '' ? choice.keyOf(choice.world.networks) : '';
      return {
        // A NIC of the instance has the same name, and replaces this one.
        command: network === '' ? `profile device remove ${name} eth0` : `profile device add ${name} eth0 nic network=${network}`,
        effect(world) {
          requireThat((get(world.profiles, name) === '') !== (network === ''), 'a change');
          if (network !== '') get(world.networks, network);
          world.profiles[name] = network;
        },
      };
    },
  },
  'assign profiles': {
    weight: 3,
    choose(choice) {
      const { key, ...place } = choice.instance();
      const more = Object.keys(choice.world.profiles).filter(() => choice.of([true, false]));
      return {
        command: `profile assign ${place.name} ${['default', ...more].join()} ${inProject(place)}`,
        effect(world) {
          for (const profile of more) get(world.profiles, profile);
          get(world.instances, key).profiles = ['default', ...more];
        },
      };
    },
  },
  'create a network': {
    weight: 8,
    route: 'POST /1.0/networks',
    choose(choice) {
      requireThat(Object.keys(choice.world.networks).length < 2 || choice.flag('anyway') !== '', 'few networks');
      const [name, keys] = [choice.name('network', 3), choice.of([MESH, MESH, MESH, BRIDGE])];
      return { command: `network create ${name} ${keys}`, effect: (world) => add(world.networks, name, keys === MESH ? 'mesh' : 'bridge') };
    },
  },
  'delete a network': {
    weight: 2,
    route: 'DELETE /1.0/networks/{networkName}',
    choose: (choice) => deleteNetwork(choice.keyOf(choice.world.networks)),
  },
};

/** ACLs, address sets, zones, records, forwards and load balancers. The model has the description of each, by its path. */
import { add, get, requireThat, take, type World } from '../world.js';
import type { Choice, Step, StepKind } from './step.js';
import { query } from '../query.js';

interface ObjectKind {
  /** Of one object, as in `openapi.json`. */
  readonly route: string;
  /** The path of a new one, below `/1.0/`. */
  readonly newPath: (choice: Choice) => string;
  readonly content?: object;
  readonly canRename?: true;
}

const listOf = (path: string): string => path.slice(0, path.lastIndexOf('/'));
const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
const pathsIn = ({ networkObjects }: World, list: string): string[] =>
  Object.keys(networkObjects).filter((path) => nameOf(listOf(path)) === list);

function newListener(choice: Choice, list: string): string {
  const { networks } = choice.world;
  const network = choice.of(Object.keys(networks).filter((name) => networks[name] === 'mesh'));
  return `networks/${network}/${list}/${choice.name('203.0.113.', 4)}`;
}

const KINDS: Record<string, ObjectKind> = {
  'an ACL': {
    route: '/1.0/network-acls/{name}',
    newPath: (choice) => `network-acls/${choice.name('acl')}`,
    content: { ingress: [{ action: 'allow', state: 'enabled' }] },
    canRename: true,
  },
  'an address set': {
    route: '/1.0/network-address-sets/{name}',
    newPath: (choice) => `network-address-sets/${choice.name('set')}`,
    content: { addresses: ['203.0.113.9'] },
    canRename: true,
  },
  'a zone': { route: '/1.0/network-zones/{zone}', newPath: (choice) => `network-zones/${choice.name('zone', 2)}.test` },
  'a record': {
    route: '/1.0/network-zones/{zone}/records/{name}',
    newPath: (choice) => `${choice.of(pathsIn(choice.world, 'network-zones'))}/records/${choice.name('host', 2)}`,
    content: { entries: [{ type: 'A', value: '203.0.113.9' }] },
  },
  'a forward': { route: '/1.0/networks/{networkName}/forwards/{listenAddress}', newPath: (choice) => newListener(choice, 'forwards') },
  'a load balancer': {
    route: '/1.0/networks/{networkName}/load-balancers/{listenAddress}',
    newPath: (choice) => newListener(choice, 'load-balancers'),
  },
};

export function removeObjectsBelow({ networkObjects }: World, parent: string): void {
  for (const path of Object.keys(networkObjects)) if (path.startsWith(`${parent}/`)) take(networkObjects, path);
}

function create(path: string, description: string, content?: object): Step {
  const isListener = path.startsWith('networks/');
  const parent = listOf(listOf(path));
  return {
    command: query('POST', `/1.0/${listOf(path)}`, { [isListener ? 'listen_address' : 'name']: nameOf(path), description, ...content }),
    effect({ networks, networkObjects }) {
      if (path.includes('/records/')) get(networkObjects, parent);
      if (isListener) {
        requireThat(get(networks, nameOf(parent)) === 'mesh', 'a mesh network');
        requireThat(!Object.keys(networkObjects).map(nameOf).includes(nameOf(path)), 'a free address');
      }
      add(networkObjects, path, description);
    },
  };
}

const edit = (method: string, path: string, description: string, content?: object): Step => ({
  command: query(method, `/1.0/${path}`, { description, ...content }),
  effect({ networkObjects }) {
    get(networkObjects, path);
    networkObjects[path] = description;
  },
});

const rename = (from: string, to: string): Step => ({
  command: query('POST', `/1.0/${from}`, { name: nameOf(to) }),
  effect({ networkObjects }) {
    add(networkObjects, to, get(networkObjects, from));
    take(networkObjects, from);
  },
});

export const deleteNetworkObject = (path: string): Step => ({
  command: query('DELETE', `/1.0/${path}`),
  effect(world) {
    take(world.networkObjects, path);
    removeObjectsBelow(world, path);
  },
});

function stepsOf(noun: string, { route, newPath, content, canRename }: ObjectKind): Record<string, StepKind> {
  const present = (choice: Choice): string => choice.of(pathsIn(choice.world, nameOf(listOf(route))));
  const text = (choice: Choice): string => choice.name('n', 1000);
  const kind = (request: string, choose: StepKind['choose']): StepKind => ({ weight: 1, route: request, choose });
  return {
    [`create ${noun}`]: kind(`POST ${listOf(route)}`, (choice) => create(newPath(choice), text(choice), content)),
    [`replace ${noun}`]: kind(`PUT ${route}`, (choice) => edit('PUT', present(choice), text(choice), content)),
    [`edit ${noun}`]: kind(`PATCH ${route}`, (choice) => edit('PATCH', present(choice), text(choice))),
    [`delete ${noun}`]: kind(`DELETE ${route}`, (choice) => deleteNetworkObject(present(choice))),
    ...(canRename && { [`rename ${noun}`]: kind(`POST ${route}`, (choice) => rename(present(choice), newPath(choice))) }),
  };
}

export const NETWORK_OBJECT_STEPS: Record<string, StepKind> = Object.fromEntries(
  Object.entries(KINDS).flatMap(([noun, kind]) => Object.entries(stepsOf(noun, kind))),
);

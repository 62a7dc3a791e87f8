/** Compares a predicted world with the one that the cluster shows. */
import { follow, reaches } from './relations.js';
import { ANY, NOTHING, SHARED_POOL, type World } from './world.js';

/** A device that leads nowhere gets whatever has the name later. A snapshot may lose what its devices name; an instance may not. */
function withLooseEnds(world: World): World {
  for (const instance of Object.values(world.instances))
    for (const snapshot of Object.values(instance.snapshots)) {
      const { disks, nics, dependents } = snapshot;
      for (const [name, key] of Object.entries(disks)) if (!reaches(instance, world.volumes[key])) disks[name] = ANY;
      // A disk whose volume is deleted is no longer dependent.
      if (Object.keys(dependents).some((name) => disks[name] === ANY)) Object.assign(snapshot, { dependents: ANY });
      for (const [name, network] of Object.entries(nics)) if (!(network in world.networks)) nics[name] = ANY;
    }
  for (const kind of ['disks', 'nics'] as const) follow(world, kind, NOTHING, ANY);
  for (const volume of Object.values(world.volumes)) if (volume.pool === SHARED_POOL) volume.member = ANY;
  return world;
}

export const differences = (expected: World, found: World): string[] => walk(withLooseEnds(structuredClone(expected)), found, []);

function walk(expected: unknown, found: unknown, path: readonly string[]): string[] {
  if (expected === found || (expected === ANY && found !== undefined) || path.at(-1) === 'hints') return [];
  if (!isObject(expected) || !isObject(found)) return [`${path.join(' ')}: expected ${show(expected)}, found ${show(found)}`];
  return Object.keys({ ...expected, ...found }).flatMap((key) => walk(expected[key], found[key], [...path, key]));
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;
const show = (value: unknown): string => (value === undefined ? 'none' : typeof value === 'string' ? value || '""' : 'one');

/** The routes of instances. Their hosts need no DNS. */
import assert from 'node:assert/strict';
import type { Route } from '@incus/api/ingress/route.js';
import { ANY, get, type Instance, isEmpty, requireThat, type World } from '../world.js';
import { inProject, type StepKind } from './step.js';

export const routeNames = ({ routes }: Pick<Instance, 'routes'>): string[] => routes.split(',').filter((name) => name !== '');

/** Every route gets this list, so a step that loses the options of a route is found. */
export const ALLOWED = 'private';

const hostOf = (name: string): string => name.replace(/\/.*/, '');

/** The instances that have a route with the host of this one. */
export const holdersOf = ({ instances }: World, name: string): Instance[] =>
  Object.values(instances).filter((one) => routeNames(one).map(hostOf).includes(hostOf(name)));

const hasUnknownRoutes = ({ instances }: World): boolean => Object.values(instances).some(({ routes }) => routes === ANY);

export const sharesHost = (world: World, instance: Instance): boolean =>
  hasUnknownRoutes(world) || routeNames(instance).some((name) => holdersOf(world, name).length > 1);

export const INGRESS_STEPS: Record<string, StepKind> = {
  'add a route': {
    weight: 4,
    choose(choice) {
      const { key, ...place } = choice.instance(({ nics }) => !choice.host.isReal || !isEmpty(nics));
      const name = `${choice.name('site')}.localhost${choice.flag('/api')}`;
      return {
        command: `route add ${place.name} ${name} --no-wait --allow ${ALLOWED} ${inProject(place)}`,
        effect(world) {
          const instance = get(world.instances, key);
          const isFree = holdersOf(world, name).every(({ project }) => project === place.project);
          requireThat(isFree, 'a host that no other project has');
          if (instance.routes !== ANY) instance.routes = [...new Set([...routeNames(instance), name])].sort().join();
        },
        mayFail: (world) => ({ 'a restore may have taken the host': hasUnknownRoutes(world) }),
        async followUp(then) {
          const listed = JSON.parse(await then.run(`route list ${place.name} --format json ${inProject(place)}`)) as Route[];
          assert(
            listed.some((route) => route.name === name),
            `${name} is not listed`,
          );
        },
      };
    },
  },
  'remove a route': {
    weight: 1,
    choose(choice) {
      const { key, ...place } = choice.instance(({ routes }) => routes !== '');
      const name = choice.of(routeNames(place));
      return {
        command: `route remove ${place.name} ${name} ${inProject(place)}`,
        effect(world) {
          const instance = get(world.instances, key);
          if (instance.routes === ANY) return;
          requireThat(routeNames(instance).includes(name), 'the route');
          instance.routes = routeNames(instance)
            .filter((one) => one !== name)
            .join();
        },
        mayFail: (world) => ({ 'a restore may have removed it': hasUnknownRoutes(world) }),
      };
    },
  },
};

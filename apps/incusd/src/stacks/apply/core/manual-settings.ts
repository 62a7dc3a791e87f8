/** What a plan says and does about the keys and devices that were set by hand. */
import { Fault, invalid, publicMessageOf } from '@incus/base/fault.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import type { Written } from '@incus/db/repositories/stacks/stacks.repository.js';
import { isOptionKey, optionOfKey, ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { routeKeysError } from '@incus/api/ingress/route-rules.js';
import { isSecretInstanceKey } from '@incus/api/instances/instance-config-keys.js';
import type { Found, Kind, Outcome } from './kind.js';
import type { Scene } from './scene.js';
import { addedFields } from '../../../projects/stacks/written-keys.js';
import { serviceNameOf } from '../../../projects/stacks/stack-layout.js';
import { manualRoutesOf, routeNamesOf, withManualRoutes } from '../../../projects/stacks/written-routes.js';

/** @param merged With what others have added. */
export function noteAdditions(scene: Scene, found: Found, described: ApplyObject, merged: ApplyObject): void {
  if (scene.facts.isShown !== true) return;
  const added = addedFields(found.contentFor?.(described) ?? described, found.contentFor?.(merged) ?? merged);
  if (added.length > 0) scene.note(described, `Not in the files, and kept: ${added.join(', ')}`);
}

/** A member or a repository may be gone by now, or a host name taken, so these keys are left out in turn. */
const PROTECTIONS = [[], ['replication.'], ['backups.'], ['replication.', 'backups.']];
const FALLBACKS = [...PROTECTIONS.flatMap((prefixes) => [prefixes, [...prefixes, ROUTES_KEY]]), ['']];

/** While the stack is down, no instance is there to remove an option from. @throws Fault `invalid` */
function requireFittingOptions(wanted: ApplyObject, merged: ApplyObject['config']): void {
  const error = routeKeysError(merged, {}, 'instance');
  if (error === undefined || routeKeysError(wanted.config, {}, 'instance') !== undefined) return;
  throw invalid(`${error}. It has options that were set by hand before the stack went down. To drop all such settings, apply with --exact`);
}

/** Creates a service with the protection keys that it had before its stack went down. Its instance may have a new name. */
export async function createProtected(
  scene: Scene,
  kind: Kind,
  wanted: ApplyObject,
  records: Readonly<Record<string, Written>> = {},
): Promise<Outcome> {
  const former = Object.values(records).find(
    ({ protection }) => wanted.kind === 'instance' && protection?.service === serviceNameOf(wanted),
  );
  const settings = Object.entries(former?.protection?.config ?? {}).filter(([key]) => key === ROUTES_KEY || !(key in wanted.config));
  if (settings.length === 0) return kind.create(scene, wanted);
  const listed = (some: typeof settings): string =>
    some.map(([key, value]) => (isSecretInstanceKey(key) ? key : `${key}=${value}`)).join(', ');
  const errors: Fault[] = [];
  for (const prefixes of FALLBACKS) {
    // A route of the file must not come back without the password that it got by hand.
    const lost = settings.filter(([key]) => !isOptionKey(key) && prefixes.some((prefix) => key.startsWith(prefix)));
    const kept = settings.filter((one) => !lost.includes(one));
    try {
      const manual = Object.fromEntries(kept);
      const merged = { ...manual, ...withManualRoutes(wanted.config, manualRoutesOf(manual)) };
      const names = routeNamesOf(merged);
      const hasRoute = (key: string): boolean => key in wanted.config || !isOptionKey(key) || names.includes(optionOfKey(key)?.name ?? '');
      const config = Object.fromEntries(Object.entries(merged).filter(([key]) => hasRoute(key)));
      requireFittingOptions(wanted, config);
      const outcome = await kind.create(scene, { ...wanted, config });
      const back = kept.filter(([key]) => hasRoute(key));
      if (back.length > 0) scene.note(wanted, `It gets back what it had before the stack went down: ${listed(back)}`);
      const idle = kept.filter((one) => !back.includes(one));
      if (idle.length > 0) scene.note(wanted, `It does not get back ${listed(idle)}: it no longer has that route`);
      if (lost.length > 0) scene.note(wanted, `It does not get back ${listed(lost)}: ${publicMessageOf(errors[0])}`);
      return outcome;
    } catch (error) {
      // Once the rehearsal has the instance, its keys were not the cause.
      if (!(error instanceof Fault) || kind.find(scene, wanted) !== undefined) throw error;
      errors.push(error);
    }
  }
  throw errors.at(-1) as Fault;
}

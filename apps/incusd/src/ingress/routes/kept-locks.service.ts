import { Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { parseRoute, routeName } from '@incus/api/ingress/route-config.js';
import { hasLock, type KeptRouteLock } from '@incus/api/ingress/route-locks.js';
import { routeUsersOf } from '@incus/api/ingress/route-passwords.js';
import { quote } from '@incus/api/values/go-text.js';
import { findFormerRoute, listKeptLocks, putFormerRoute } from '@incus/db/repositories/ingress/former-routes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { mayOfKeptLock } from '../../core/access/route-rights.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { StoreOf } from '../../core/store.port.js';

/** `/1.0/x-route-locks`: the locks of names that have no route. The lock of a route is in the keys of its instances. */
@Injectable()
export class KeptLocksService {
  constructor(@StoreOf private readonly store: Store) {}

  async list(caller: Caller): Promise<KeptRouteLock[]> {
    const all = await this.store.read((view) => listKeptLocks(view, caller.allProjects ? undefined : caller.project));
    return all
      .filter((kept) => mayOfKeptLock(caller, 'can_view', kept))
      .map((kept) => ({
        name: routeName(kept),
        project: kept.project,
        allow: kept.options.allow ?? '',
        users: routeUsersOf(kept.options.password).map(({ name }) => name),
      }));
  }

  async remove(caller: Caller, name: string): Promise<void> {
    const { project } = caller;
    const route = parseRoute(name);
    if (typeof route === 'string') throw invalid(route, because('invalid-value', 'route'));
    await this.store.transaction(async (tx) => {
      const kept = findFormerRoute(tx, project, route);
      if (kept === undefined || !hasLock(kept.options) || !mayOfKeptLock(caller, 'can_edit', kept))
        throw notFound(
          `No lock is kept for ${quote(routeName(route))}. While a name has a route, "incus route add" with --password= and --allow= removes its lock`,
          because('not-found', 'route', {
            label: 'List the kept locks',
            command: shellCommand('incus', 'route', 'lock', 'list', '--project', project),
          }),
        );
      putFormerRoute(tx, { ...kept, options: {} });
      tx.emit(
        lifecycleEvent(caller, { action: 'route-lock-deleted', path: ['x-route-locks'], project, context: { route: routeName(kept) } }),
      );
    });
  }
}

import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { findInstance, findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { FenceAction } from '@incus/drivers/instance/lease/fence-journal.js';
import { partsOfKey } from '@incus/drivers/network/bridge/project-names.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { eventOf } from '../../instances/core/instance-events.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';

const timeOf = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');

/** Turns each freeze and kill into events and a warning. They come when the member has its cluster again, with the time of the action. */
@Injectable()
export class FenceReports {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @EventHubOf private readonly events: EventHub,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  publish(actions: readonly FenceAction[]): void {
    for (const action of actions) {
      const { frozen, outcome, endedAtMs } = action;
      const then = partsOfKey(action.key);
      // An instance that has failed over may have been renamed since, or its name used again.
      const instance = this.store.readNow((view) =>
        frozen === undefined ? findInstance(view, then.project, then.name) : findInstanceById(view, frozen.instanceId),
      );
      const named = instance ?? then;
      const message = describe(action, named.name, this.thisMember.name);
      if (frozen !== undefined) this.events.lifecycle(eventOf(undefined, 'instance-fence-frozen', named, { at: timeOf(frozen.atMs) }));
      this.events.lifecycle(eventOf(undefined, `instance-fence-${outcome}`, named, { at: timeOf(endedAtMs) }));
      this.log.warn({ instance: named.name, project: named.project }, message);
      this.warnings.report({
        kind: outcome === 'resumed' ? 'guestFrozen' : 'guestKilled',
        message,
        ...(instance === undefined ? {} : { entity: { type: 'instance', id: instance.id } }),
      });
    }
  }
}

function describe({ frozen, outcome, endedAtMs }: FenceAction, name: string, member: string): string {
  const cause = `because member ${quote(member)} could not reach its cluster`;
  if (frozen === undefined) return `Instance ${quote(name)} was killed at ${timeOf(endedAtMs)}, ${cause}`;
  const seconds = Math.max(1, Math.round((endedAtMs - frozen.atMs) / 1000));
  const end = outcome === 'resumed' ? `It went on after ${seconds} s` : 'Its processes on that member were then killed';
  return `Instance ${quote(name)} was frozen at ${timeOf(frozen.atMs)}, ${cause}. ${end}`;
}

import type { Event, EventLifecycle, EventType } from '@incus/api/server/event.js';
import { hideUrlSecretsIn } from '@incus/base/url-secrets.js';
import { pathEscape } from '@incus/api/values/go-url.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { AnnouncedEvent, Commit, CommittedEvent, View } from '@incus/db/store/store.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import { DEFAULT_PROJECT, projectQuery, type Caller } from '../access/caller.js';
import { requireRights } from '../access/commit-rights.js';
import { withoutSecretMetadata } from '../access/operation-rights.js';
import { clock } from '../clock.js';
import { port } from '../port.js';

export interface Subscription {
  readonly types: ReadonlySet<string>;
  /** Undefined: all projects. */
  readonly project: string | undefined;
  /** Listens for somebody who may see some projects only. */
  readonly isRestricted?: boolean;
  /** Another member, which hears from everybody itself. */
  readonly isMember?: boolean;
  /** It needs no events of other members. */
  readonly isLocal?: boolean;
  /** The listener, as the owner of operations. It gets the events of its own operations unchanged. */
  readonly listener?: string | undefined;
  /** Whether the listener may see the events of others in a project; empty: of the server. Undefined: it may. */
  readonly mayView?: (project: string) => boolean;
  readonly deliver: (event: Event, text: string) => void;
  /** Some of the database's events will not be told: this member was too far behind, or its database is another one now. */
  readonly onGap?: () => void;
}

/** Who may see an event. */
interface Audience {
  /** Only its owner and listeners without restrictions. */
  readonly isConfidential?: boolean;
  /** The caller who began the operation that the event is about. */
  readonly owner?: string | undefined;
}

/** An event between members, which need the owner to serve their own listeners. */
type MemberEvent = Event & { readonly x_owner?: string | undefined };

const memberText = (event: Event, owner: string | undefined): string => JSON.stringify({ ...event, x_owner: owner } satisfies MemberEvent);

/**
 * Spreads events to whoever listens on this member. Events without a project belong to the server and reach every
 * subscriber. Each event is serialized once, however many listen.
 */
export class EventHub {
  private readonly subscriptions = new Set<Subscription>();
  /**
   * Whether what happens on other members is told here. In a cluster with event hubs it is not while none of them is there:
   * whoever gave members that role wants it so, and so does the contract.
   */
  hearsOthers = true;
  /** Set by whoever has the operations: the present ones, and those that ended a moment ago. */
  operations: () => readonly { readonly event: Event; readonly owner: string | undefined }[] = () => [];
  /** Set by whoever hears the other members. Resolves when they send these types. It never fails. */
  askOthers: (types: Iterable<string>) => Promise<void> = () => Promise.resolve();

  constructor(private readonly location: () => string) {}

  /** Events of other members may begin a moment later, unless the caller has waited for {@link askOthers}. */
  subscribe(subscription: Subscription): () => void {
    this.subscriptions.add(subscription);
    if (wantsOthers(subscription)) void this.askOthers(subscription.types);
    this.tellOperations(subscription);
    return () => void this.subscriptions.delete(subscription);
  }

  /**
   * A member is told at once of the operations there are: clients of its own may wait for one whose beginning, or end, it missed
   * while it heard nothing from here.
   */
  tellOperations({ isMember, isRestricted, types, deliver }: Subscription): void {
    // Members also ask for their clients: tokens are not for those who may touch some projects only.
    if (isMember !== true || isRestricted === true || !types.has('operation')) return;
    for (const { event, owner } of this.operations()) deliver(event, memberText(event, owner));
  }

  typesWantedOfOthers(): Set<string> {
    return new Set([...this.subscriptions].filter(wantsOthers).flatMap(({ types }) => [...types]));
  }

  hasListener(type: EventType): boolean {
    return [...this.subscriptions].some(({ types }) => types.has(type));
  }

  get subscriberCount(): number {
    return this.subscriptions.size;
  }

  publish(type: EventType, project: string, metadata: unknown, audience: Audience = {}): void {
    if (this.subscriptions.size > 0) this.spread(this.eventNow(type, project, metadata), audience);
  }

  eventNow(type: EventType, project: string, metadata: unknown): Event {
    const timestamp = clock.timestamp();
    return { type, timestamp, metadata, location: this.location(), ...(project === '' ? {} : { project }) };
  }

  /**
   * For things that happen without a change of the database; changes announce theirs inside their transaction. They are
   * told live only, and have no revision: a copy of ten thousand files would be as many rows on every member, for good.
   */
  lifecycle({ project, lifecycle }: AnnouncedEvent): void {
    if (this.subscriptions.size > 0) this.spread(eventOf({ project, lifecycle, atMs: clock.nowMs(), location: this.location() }));
  }

  /** What happened on another member. Nothing in it says what is confidential: tokens are, whoever may be meant. */
  relay({ x_owner: owner, ...event }: MemberEvent): void {
    // It is in this member's copy of the database, too.
    if (event.revision !== undefined) return;
    const isToken = event.type === 'operation' && (event.metadata as { readonly class?: string } | null)?.class === 'token';
    this.spread(event, { isConfidential: isToken, owner }, true);
  }

  /** What a transaction announced. */
  commit({ events, revision }: Commit): void {
    if (this.subscriptions.size === 0) return;
    for (const event of events) if (this.hearsOthers || event.location === this.location()) this.spread({ ...eventOf(event), revision });
  }

  /** The database went on without telling what was in between. */
  skipped(): void {
    for (const subscription of this.subscriptions) subscription.onGap?.();
  }

  private spread(event: Event, { isConfidential = false, owner }: Audience = {}, isRelayed = false): void {
    let text: string | undefined;
    for (const subscription of this.subscriptions) {
      // Members have the database's events from their own copy of it.
      if ((isRelayed || event.revision !== undefined) && subscription.isMember === true) continue;
      const isOwn = owner !== undefined && owner === subscription.listener;
      const isRestricted = subscription.isRestricted === true && !isOwn;
      if (!isFor(subscription, event, isOwn) || (isConfidential && isRestricted)) continue;
      if (isRestricted && event.type === 'operation') {
        const shown = { ...event, metadata: withoutSecretMetadata(event.metadata as Operation) };
        subscription.deliver(shown, JSON.stringify(shown));
      } else if (subscription.isMember === true && owner !== undefined) subscription.deliver(event, memberText(event, owner));
      else subscription.deliver(event, (text ??= JSON.stringify(event)));
    }
  }
}

const wantsOthers = ({ isMember, isLocal }: Subscription): boolean => isMember !== true && isLocal !== true;

type Interest = Pick<Subscription, 'types' | 'project' | 'mayView'>;

const isFor = ({ types, project, mayView }: Interest, event: Event, isOwn = false): boolean =>
  types.has(event.type) &&
  (project === undefined || event.project === undefined || event.project === project) &&
  (isOwn || (mayView?.(event.project ?? '') ?? true));

const eventOf = ({ project, lifecycle, atMs, location }: CommittedEvent): Event => ({
  type: 'lifecycle',
  timestamp: new Date(atMs).toISOString(),
  metadata: lifecycle,
  location,
  ...(project === '' ? {} : { project }),
});

/**
 * The events of the history that a subscription would have been given. The listener's rights name today's projects, so each event is
 * judged by the name that its project has now. Those of a deleted project count as the server's.
 * @param commits Up to the present.
 */
export function missedEvents(commits: readonly Commit[], { mayView, ...interest }: Interest): Event[] {
  /** By their names at the time of the event. */
  const namesNow = new Map<string, string>();
  const missed: Event[] = [];
  for (const { events, revision } of commits.toReversed())
    for (const committed of events.toReversed()) {
      const { project, lifecycle } = committed;
      if (lifecycle.action === 'project-deleted') namesNow.set(project, '');
      const now = namesNow.get(project) ?? project;
      if (lifecycle.action === 'project-renamed') namesNow.set(String(lifecycle.context?.['old_name']), now);
      const event = { ...eventOf(committed), revision };
      const isWanted = isFor(interest, event) || isFor(interest, { ...event, project: now });
      if (isWanted && (mayView?.(now) ?? true)) missed.push(event);
    }
  return missed.reverse();
}

export const EventHubOf = port('EventHub');

const sorted = (map: Readonly<Record<string, unknown>>): Record<string, unknown> =>
  Object.fromEntries(Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1)));

/** A lifecycle event about an object of a project, or of the server when `project` is empty. */
export function lifecycleEvent(
  caller: Pick<Caller, 'requestor'> | undefined,
  options: {
    readonly action: LifecycleAction;
    /** Path below /1.0, segments unescaped. */
    readonly path: readonly string[];
    readonly project?: string;
    readonly name?: string;
    readonly context?: Readonly<Record<string, unknown>>;
  },
): AnnouncedEvent {
  const { action, path, project = '', name, context } = options;
  const isInstance = path[0] === 'instances' && path.length === 2;
  const query = project === '' ? '' : projectQuery(project);
  const source = `/1.0${path.map((segment) => `/${pathEscape(segment)}`).join('')}${query}`;
  const lifecycle: EventLifecycle = {
    action,
    source,
    ...(context === undefined || Object.keys(context).length === 0 ? {} : { context: hideUrlSecretsIn(sorted(context)) }),
    ...(caller === undefined ? {} : { requestor: caller.requestor }),
    // 6.0 names its object in events about instances themselves, and nowhere else.
    ...(isInstance ? { name: name ?? path[1], project } : {}),
  };
  const check = caller && ((view: View): void => requireRights(view, caller.requestor, { action, path, project }));
  return { project: project === '' ? DEFAULT_PROJECT : project, lifecycle, check };
}

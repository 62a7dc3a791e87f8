import type { LogMemberId, LogMemberStatus, LogRole, LogStatus } from '../ports/replicated-log.js';
import { everybody, isVoter } from '../raft/membership.js';
import { memberId } from '../raft/types.js';
import type { Follower } from './follower.js';
import { decoded, PresenceSchema } from './layout.js';
import type { Presence } from './presence.js';
import { leaderOf } from './requests.js';
import type { Session } from './session.js';

const OVER_QUOTA = 'etcd has reached its space quota. Compact and defragment it, then run "etcdctl alarm disarm"';

/** Derives the status of the log from the keys that this member has seen last. */
export class StatusBoard {
  /** The last one. After its end it still counts for `graceMs`, so that a change of endpoint goes unnoticed. */
  session: Session | undefined;
  /** When it ended. */
  endedAtMs: number | undefined;
  /** Why there is no session. */
  problem = 'not connected to etcd yet';
  isStopped = false;
  private members: readonly LogMemberStatus[] = [];
  private term = 0;

  constructor(
    private readonly self: LogMemberId,
    private readonly presence: Presence,
    private readonly graceMs: number,
  ) {}

  /** Call after every change of the keys, and from time to time. */
  refresh(): void {
    const { session, self, presence } = this;
    if (session === undefined) return;
    const leader = session.get(session.keys.leader);
    if (leader !== undefined) this.term = session.indexOf(leader);
    const notes = new Map(this.members.map(({ id, note }) => [id, note]));
    this.members = everybody(session.membership).map((id): LogMemberStatus => {
      const kv = this.isCurrent() ? session.get(session.keys.presence(id)) : undefined;
      const said = id === self ? presence : kv && decoded(PresenceSchema, kv);
      const kind = isVoter(session.membership, id) ? 'voter' : 'learner';
      return {
        id,
        kind,
        reachable: said !== undefined,
        isFull: said?.isFull === true,
        isStalled: said?.isStalled === true,
        note: said?.note ?? notes.get(id),
        match: undefined,
      };
    });
  }

  status(follower: Follower | undefined): LogStatus {
    const { session, self, term } = this;
    const applied = follower?.applied ?? 0;
    const role = this.role();
    const named = session === undefined || !this.isCurrent() ? undefined : leaderOf(session);
    const last = Math.max(applied, session?.head ?? 0);
    const leader = role === 'stopped' || (named === self && role !== 'leader') ? undefined : named;
    // Entries are in etcd, not on members: a member that is present has access to all of them.
    const members = this.members.map((member) => (member.reachable ? { ...member, match: Math.max(1, last) } : member));
    const first = Math.max(1, session?.snapshot.first ?? 0);
    return {
      self,
      role,
      term,
      leader,
      commit: last,
      applied,
      unapplied: session === undefined ? 0 : (follower?.unapplied(session) ?? 0),
      last,
      first,
      members,
      dropped: {},
      external: { problem: this.whyUnusable() },
    };
  }

  private isCurrent(): boolean {
    return this.endedAtMs === undefined || performance.now() - this.endedAtMs < this.graceMs;
  }

  private role(): LogRole {
    const { session } = this;
    if (this.isStopped) return 'stopped';
    if (session === undefined) return 'follower';
    if (this.presence.leads(session)) return 'leader';
    return isVoter(session.membership, memberId(this.self)) ? 'follower' : 'learner';
  }

  private whyUnusable(): string | undefined {
    const { session, presence } = this;
    if (session === undefined || !this.isCurrent()) return this.problem;
    if (!session.has(this.self)) return 'etcd does not list this server as a member';
    if (presence.hasTwin(session)) return 'etcd still has the lease of a different process for this member';
    return presence.isOverQuota ? OVER_QUOTA : undefined;
  }
}

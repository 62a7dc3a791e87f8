import { existsSync } from 'node:fs';
import { METRICS_PORT } from '@incus/api/server/metrics.js';
import { Fault } from '@incus/base/fault.js';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import { Connection } from '../sqlite/connection.js';
import { type GivenUp, type LogPlace, LocalStore, type RaftMove, type RaftNode } from './local-store.js';

/** What tools read and change of a member's own database while its daemon does not run. */
export class OfflineMember {
  private constructor(private readonly local: LocalStore) {}

  /** @throws Fault `not-found`: there is none. */
  static open(path: string, nowMs: number): OfflineMember {
    if (!existsSync(path)) throw new Fault('not-found', 'There is no database of a member', { path });
    return new OfflineMember(LocalStore.open(path, nowMs));
  }

  /** Of `cluster.https_address`; undefined: it is in no cluster. */
  get address(): string | undefined {
    return this.local.logPlace().listen === '' ? undefined : this.local.config()['cluster.https_address'];
  }

  nodes(): RaftNode[] {
    return this.local.raftNodes();
  }

  /**
   * It begins anew with another log.
   * @param address Where the members of its cluster reach it; empty: it is in none.
   * @param givenUp Members that are not to go on with the log before.
   */
  begin(place: LogPlace, address: string, givenUp: readonly GivenUp[] = []): void {
    const { connection } = this.local;
    connection.raw.transaction(() => {
      this.local.replaceRaftNodes([]);
      for (const table of ['raft_moves', 'raft_forgotten', 'joining']) connection.run(`DELETE FROM ${table}`);
      giveUp(connection, givenUp);
      connection.run('UPDATE raft_log SET folder = ?, listen = ?', place.folder, place.listen);
      connection.run("DELETE FROM config WHERE key = 'cluster.https_address'");
      if (address === '') return;
      connection.run("INSERT INTO config (key, value) VALUES ('cluster.https_address', ?)", address);
      connection.run("INSERT OR IGNORE INTO config (key, value) VALUES ('core.https_address', ?)", address);
    })();
    this.local.checkpoint();
  }

  /** It goes on alone: the others are not listened to, by whatever address. */
  keepOnly(self: RaftNode, others: readonly GivenUp[]): void {
    const { connection } = this.local;
    connection.raw.transaction(() => {
      this.local.replaceRaftNodes([{ ...self, role: 'voter' }]);
      giveUp(connection, others);
    })();
    this.local.checkpoint();
  }

  /** Members have other addresses from the next start on. @param own This member's, if it is among them. */
  move(nodes: readonly RaftNode[], moves: readonly RaftMove[], own: RaftMove | undefined): void {
    const { connection } = this.local;
    connection.raw.transaction(() => {
      this.local.replaceRaftNodes(nodes);
      for (const { member, oldAddress, address, raftAddress } of moves) recordMove(connection, member, oldAddress, address, raftAddress);
      if (own === undefined) return;
      connection.run("UPDATE config SET value = ? WHERE key = 'cluster.https_address'", own.address);
      connection.run("UPDATE config SET value = ? WHERE key = 'core.https_address' AND value = ?", apiAddress(own), own.oldAddress);
      const metrics = movedListener(this.local.config()['core.metrics_address'] ?? '', own);
      connection.run("UPDATE config SET value = ? WHERE key = 'core.metrics_address'", metrics);
      connection.run('UPDATE raft_log SET listen = ?', own.raftAddress);
    })();
    this.local.checkpoint();
  }

  close(): void {
    this.local.close();
  }
}

function giveUp(connection: Connection, members: readonly GivenUp[]): void {
  for (const { member, name, fingerprint, raftAddress, givenUpAt } of members)
    connection.run(
      'INSERT OR REPLACE INTO raft_forgotten (member, name, fingerprint, raft_address, given_up_at) VALUES (?, ?, ?, ?, ?)',
      member,
      name,
      fingerprint,
      raftAddress,
      givenUpAt,
    );
}

/** Clients find the server where they did, unless its host has another address now: then nothing listens at the old one. */
function apiAddress({ oldAddress, address }: RaftMove): string {
  return joinHostPort(parseHostPort(address).host, parseHostPort(oldAddress).port);
}

/** A listener on the member's old host moves with it. @param listener It may lack a port. */
export function movedListener(listener: string, { oldAddress, address }: Pick<RaftMove, 'oldAddress' | 'address'>): string {
  if (listener === '') return listener;
  const { host, port } = parseHostPort(listener, METRICS_PORT);
  return host === parseHostPort(oldAddress).host ? joinHostPort(parseHostPort(address).host, port) : listener;
}

/** An earlier move that never got into the database keeps what the database has. */
function recordMove(connection: Connection, member: string, oldAddress: string, address: string, raftAddress: string): void {
  connection.run(
    `INSERT INTO raft_moves (member, old_address, address, raft_address) VALUES (?, ?, ?, ?)
     ON CONFLICT (member) DO UPDATE SET address = excluded.address, raft_address = excluded.raft_address`,
    member,
    oldAddress,
    address,
    raftAddress,
  );
}

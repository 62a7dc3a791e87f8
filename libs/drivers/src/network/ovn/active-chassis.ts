import { followingReplica } from '../../ovsdb/following-replica.js';
import type { OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import type { OvsdbReplica } from '../../ovsdb/ovsdb-replica.js';
import { referredRows } from '../../ovsdb/ovsdb-values.js';

/** Tracks which member OVN has chosen as the gateway of each network. It connects on first use. */
export class ActiveChassis {
  private readonly replica: OvsdbReplica;
  private remote: OvsdbRemote = { addresses: '' };

  /** @param onChange Called when a gateway moves to a different member. */
  constructor(onChange: () => void) {
    this.replica = followingReplica(
      {
        database: 'OVN_Southbound',
        tables: { Chassis: ['name'], Port_Binding: ['logical_port', 'chassis'] },
        // Only the gateway ports are followed, because there are many others.
        where: { Port_Binding: [['type', '==', 'chassisredirect']] },
        remote: () => this.remote,
      },
      onChange,
    );
  }

  /**
   * @param port The router's port on the uplink.
   * @returns The chassis name of the gateway, or undefined while there is none.
   * @throws Fault `unavailable`
   */
  async of(remote: OvsdbRemote, port: string): Promise<string | undefined> {
    this.remote = remote;
    await this.replica.use();
    const binding = [...this.replica.rows('Port_Binding').values()].find((row) => row['logical_port'] === `cr-${port}`);
    const [chassis] = referredRows(binding?.['chassis']);
    const name = this.replica.row('Chassis', chassis)?.['name'];
    return name === undefined ? undefined : String(name);
  }

  close(): void {
    this.replica.close();
  }
}

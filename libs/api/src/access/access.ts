/** `/1.0/projects/{name}/access` and `/1.0/instances/{name}/access`. Fields are in the order of the contract. */

export interface AccessEntry {
  identifier: string;
  role: string;
  provider: string;
}

export type Access = AccessEntry[];

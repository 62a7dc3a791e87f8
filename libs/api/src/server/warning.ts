/** `/1.0/warnings`. Fields are in the order of the contract. */

export interface Warning extends WarningPut {
  uuid: string;
  location: string;
  project: string;
  type: string;
  count: number;
  first_seen_at: string;
  last_seen_at: string;
  last_message: string;
  severity: string;
  entity_url: string;
}

export interface WarningPut {
  status: string;
}

/** `/1.0/x-verify`: where the members differ from the database. Incus has nothing like it. */

export interface VerificationPost {
  /** Also restores what can be restored without deleting anything. */
  repair: boolean;
}

export interface Discrepancy {
  /** `database`, `pool`, `reference`, `image`, `firewall`, `network`, `instance` or `member`. Later releases add areas. */
  area: string;
  /** Empty on a single server. */
  member: string;
  /** Such as `network "incusbr0"`. */
  object: string;
  message: string;
  /** `failed`: a repair was tried, and `advice` has its error. */
  status: 'found' | 'repaired' | 'failed';
  /** What to do. Empty after a repair. */
  advice: string;
}

export interface Verification {
  /** The members that were compared. A single server has an empty name. */
  members: string[];
  discrepancies: Discrepancy[];
}

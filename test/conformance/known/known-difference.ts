/**
 * Where we differ from Incus 7.0.2, and why. It may only shrink: an entry that no longer matches anything fails the run.
 * `docs/reference/conformance.md` is generated from all of them.
 */
export interface KnownDifference {
  /** `topic: title`, `*` for any text. */
  readonly exchange: string;
  /** Where in the answer, `*` for any text. */
  readonly at: string;
  /** What the two say, as JSON or `absent`, `*` for any text. Given where the reason depends on it. */
  readonly ours?: string;
  readonly stock?: string;
  /** It depends on timing or on the machine, as the reason says: not seeing it is no failure. */
  readonly comesAndGoes?: true;
  readonly reason: string;
}

/** What the conversion has to know about the source beside its database. */
export interface SourceFacts {
  readonly kind: 'lxd' | 'incus';
  /** Empty for a source that is stopped. */
  readonly version: string;
  readonly isClustered: boolean;
  /** Its state directory. */
  readonly dir: string;
}

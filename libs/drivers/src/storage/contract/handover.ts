/** What the holder knows of each image of a volume. It saves the next holder from asking the pool. */
export type Receipt = { readonly id: string; readonly snapshots: string[] }[];

/** One member's side of the coming move of a volume in a shared pool. */
export interface Handover {
  /** At the source, between the last change of the volume and its release. Undefined when a change is unfinished. */
  receipt(): Promise<Receipt | undefined>;
  /** At the target, just before it activates the volume. Without a matching receipt, nothing that was prepared is used. */
  accept(receipt: Receipt): void;
  /** Undoes the preparation, unless it has been used. */
  end(): void;
}

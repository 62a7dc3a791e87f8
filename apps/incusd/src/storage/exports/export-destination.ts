/** Takes a backup that the server does not keep. It may look complete only after {@link finish}. */
export interface ExportDestination {
  /** Resolves when it can take more. */
  write(chunk: Buffer, signal: AbortSignal): Promise<void>;
  finish(signal: AbortSignal): Promise<void>;
}

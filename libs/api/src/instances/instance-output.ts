/** `GET /1.0/instances/{name}/x-output`: what the command of an application container has written, in all its runs. */
export interface InstanceOutput {
  /** At most 1 MiB. */
  readonly text: string;
  /** As `after` of the next request, it selects the output that follows `text`. */
  readonly cursor: string;
  /** With `times=true`: when each line of `text` was written, in milliseconds since 1970. 0: unknown. */
  readonly times?: readonly number[];
}

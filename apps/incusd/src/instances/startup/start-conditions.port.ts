/** What the services of a stack wait for before they start. */
export interface StartConditions {
  /** Those of an instance, and of all that it depends on. */
  conditionsOf(id: number): StartCondition[];
}

export interface StartCondition {
  /** The instance that has to meet it. */
  readonly id: number;
  isPending(): Promise<boolean>;
  /** Also resolves after a time limit. */
  untilMet(signal: AbortSignal): Promise<void>;
}

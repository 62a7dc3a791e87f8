/** Something that an operator has to know before a takeover. */
export interface Finding {
  /** `obstacle`: blocks the takeover. `change`: has a different meaning, or is gone, afterwards. */
  readonly kind: 'obstacle' | 'change';
  /** What it is about, such as `instance "web"`. */
  readonly about: string;
  readonly what: string;
  /** What to do; empty: nothing. */
  readonly advice: string;
}

export const obstacle = (about: string, what: string, advice: string): Finding => ({ kind: 'obstacle', about, what, advice });
export const change = (about: string, what: string, advice = ''): Finding => ({ kind: 'change', about, what, advice });

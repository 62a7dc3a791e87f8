/** Takes the place of the reconcilers in a rehearsal, whose changes reach no host. */
export const NO_HOST = { reconcile: async (): Promise<never[]> => [], confirm: async (): Promise<void> => undefined };

/** The port of a `core.metrics_address` that names none. */
export const METRICS_PORT = 9100;

/**
 * The version we tell clients. They compare it with what they know of Incus releases, so it is the release whose
 * contract we serve; our own version is `RELEASE`.
 */
export const VERSION = '7.0.2';

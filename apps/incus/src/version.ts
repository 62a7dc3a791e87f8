/** The release whose command line this is; shown as "Client version". */
export const VERSION = '7.0.2';
export const USER_AGENT = `Incus ${VERSION}`;

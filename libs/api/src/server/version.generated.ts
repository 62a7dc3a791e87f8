// Generated from package.json by `npm run gen`. Do not edit.
export const PACKAGE_VERSION = '0.6.0';

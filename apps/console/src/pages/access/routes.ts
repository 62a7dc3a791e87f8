import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/access/{-$tab}', load: async () => (await import('./access-page.js')).AccessPage },
  { path: '/access/groups/$name', load: async () => (await import('./group-page.js')).GroupPage },
  { path: '/account', load: async () => (await import('./account-page.js')).AccountPage },
];

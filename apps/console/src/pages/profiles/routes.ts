import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/profiles', load: async () => (await import('./profiles-page.js')).ProfilesPage },
  { path: '/profiles/$name/{-$tab}', load: async () => (await import('./profile-page.js')).ProfilePage },
];

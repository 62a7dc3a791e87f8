import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [
  { path: '/apps', load: async () => (await import('./apps-page.js')).AppsPage },
  { path: '/apps/$name/{-$tab}', load: async () => (await import('./app-page.js')).AppPage },
  // Not below `/apps`, where every word is a possible name.
  { path: '/create-app', load: async () => (await import('./new-app-page.js')).NewAppPage },
];

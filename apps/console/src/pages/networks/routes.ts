import type { PageRoute } from '../../api/location.js';
import './networks.css';

export const routes: readonly PageRoute[] = [
  { path: '/networks', load: async () => (await import('./networks-page.js')).NetworksPage },
  { path: '/networks/$name/{-$tab}', load: async () => (await import('./network-page.js')).NetworkPage },
  { path: '/network-acls', load: async () => (await import('./acls-page.js')).AclsPage },
  { path: '/network-acls/$name/{-$tab}', load: async () => (await import('./acl-page.js')).AclPage },
];

import type { PageRoute } from '../../api/location.js';
import './activity.css';

export const routes: readonly PageRoute[] = [
  { path: '/operations', load: async () => (await import('./operations-page.js')).OperationsPage },
  { path: '/warnings', load: async () => (await import('./warnings-page.js')).WarningsPage },
  { path: '/audit', load: async () => (await import('./audit-page.js')).AuditPage },
];

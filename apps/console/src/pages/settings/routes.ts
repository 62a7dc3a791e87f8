import type { PageRoute } from '../../api/location.js';
import './settings.css';

export const routes: readonly PageRoute[] = [{ path: '/settings', load: async () => (await import('./settings-page.js')).SettingsPage }];

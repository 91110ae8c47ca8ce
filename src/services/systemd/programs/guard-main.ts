/** `service-guard.js NAME` runs as root before each start of a service. */
import { prepareStart } from '../unit.ts';
import { runBeforeStart } from './before-start.ts';

runBeforeStart(prepareStart);

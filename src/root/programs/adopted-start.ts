/** `adopted-start.js NAME` runs as root before each start of an adopted unit, in a unit of its own. */

import { prepareAdoptedStart, withAdoption } from '../adopted/guard.ts';
import { runBeforeStart } from '../service/before-start.ts';

runBeforeStart((guard, log) => prepareAdoptedStart(withAdoption(guard), log));

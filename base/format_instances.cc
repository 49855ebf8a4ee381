#include "base/format_instances.h"

#ifdef FLOTILLA_FORMAT_INSTANCE
FLOTILLA_FORMAT_INSTANCE;
#endif

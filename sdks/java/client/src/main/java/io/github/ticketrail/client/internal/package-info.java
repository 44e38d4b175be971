/** Not part of the API: anything in this package and below it may change in any release. */
@NullMarked
package io.github.ticketrail.client.internal;

import org.jspecify.annotations.NullMarked;

//! Answers in each protocol, the cache and the circuit breaker.

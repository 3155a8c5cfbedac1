//! The threads of services as coroutines. Each is a task of its node, so it runs in simulated time, in an order that
//! follows from the seed, and dies with the node. Unlike a thread, it also survives a fork.

#![allow(unsafe_code, reason = "a coroutine is not `Send`, and its yielder cannot be passed through the node's code")]

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// As for a thread of the standard library.
const STACK_BYTES: usize = 2 << 20;

type Current = (*const Yielder<Waker, ()>, Waker);

thread_local! {
    /// The coroutine that is running, and the waker of its task.
    static CURRENT_COROUTINE: Cell<Option<Current>> = const { Cell::new(None) };
}

/// See the module.
pub(crate) struct Coroutines;

impl supervise::SimulatedThreads for Coroutines {
    fn start(&self, work: Box<dyn FnOnce() + Send>) {
        let stack = DefaultStack::new(STACK_BYTES).expect("memory for a stack");
        tokio::spawn(Task(Coroutine::with_stack(stack, move |yielder: &Yielder<Waker, ()>, waker| {
            CURRENT_COROUTINE.set(Some((std::ptr::from_ref(yielder), waker)));
            work();
        })));
    }

    fn wait(&self, mut future: Pin<&mut dyn Future<Output = ()>>) {
        let (yielder, mut waker) =
            CURRENT_COROUTINE.take().expect("in a simulation, only the thread of a service may wait");
        while future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            // SAFETY: `CURRENT_COROUTINE` is set only while its coroutine runs, so the yielder is further up on this
            // stack.
            waker = unsafe { &*yielder }.suspend(());
        }
        CURRENT_COROUTINE.set(Some((yielder, waker)));
    }
}

struct Task(Coroutine<Waker, (), ()>);

// SAFETY: all of turmoil's runtimes are created, polled and dropped on one thread.
unsafe impl Send for Task {}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // The panic hook has reported a panic, and the service's actor restarts it.
        let resumed = catch_unwind(AssertUnwindSafe(|| self.0.resume(context.waker().clone())));
        CURRENT_COROUTINE.set(None);
        if matches!(resumed, Ok(CoroutineResult::Yield(()))) { Poll::Pending } else { Poll::Ready(()) }
    }
}

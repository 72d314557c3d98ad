use std::pin::Pin;
use std::task::{Context, Poll};

use super::*;

/// A socket that accepts writes and fails every read, like a broken connection. It counts the reads.
struct Cut(u32);

impl futures_util::Stream for Cut {
    type Item = Result<Frame, ()>;

    fn poll_next(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0 += 1;
        Poll::Ready((self.0 < 1000).then_some(Err(())))
    }
}

impl futures_util::Sink<Message> for Cut {
    type Error = ();

    fn poll_ready(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), ()>> {
        Poll::Ready(Ok(()))
    }

    fn start_send(self: Pin<&mut Self>, _: Message) -> Result<(), ()> {
        Ok(())
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<(), ()>> {
        self.poll_ready(context)
    }

    fn poll_close(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<(), ()>> {
        self.poll_ready(context)
    }
}

#[actix::test]
async fn a_failed_connection_is_not_read_again() {
    let mut socket = Cut(0);
    hang_up(&mut socket).await;
    assert_eq!(socket.0, 1);
}

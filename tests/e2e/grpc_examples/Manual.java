// What docs/build/stubs.md leaves to its reader. test_manual.py adds the imports, and puts each example in place of its heading.
//
// Arguments: the nodes' addresses, the example, the number of the record in which the program waits for SIGTERM, and optionally a
// call after which its transaction is aborted once.
class Manual {
  static final Set<ByteString> seen = new HashSet<>();
  static Nodes nodes;
  static int wanted;
  static String abortedCall;

  public static void main(String[] arguments) throws InvalidProtocolBufferException {
    wanted = Integer.parseInt(arguments[2]);
    abortedCall = arguments.length > 3 ? arguments[3] : "";
    nodes = new AbortingNodes(arguments[0].split(","));
    try {
      run(arguments[1]);
      System.out.println("ended");
    } catch (StatusRuntimeException error) {
      error.printStackTrace();
      System.out.println(code(error));
    }
  }

  static void run(String example) {
    switch (example) {
      case "write" -> {
        // ## Write
        // ## Write at an expected offset
      }
      case "group" -> {
        // ## Consume in a group
      }
      case "parts" -> {
        var poll = PollRequest.newBuilder().setGroup("billing").addTopics("orders").setWaitMs(1000).setManualCommit(true);
        while (nodes.isRunning) {
          var polled = nodes.call(getPollMethod(), poll.build());
          poll.setToken(polled.getToken());
          // ## Commit a part of a page
        }
      }
      case "transaction" -> {
        // ## Write and commit in a transaction
      }
      case "read" -> {
        var yesterday = System.currentTimeMillis() - DAYS.toMillis(1);
        // ## Read
      }
      case "queue" -> {
        // ## Work on a queue
      }
      default -> throw new IllegalArgumentException(example);
    }
  }

  // ## Errors

  static void process(StoredRecord order) {
    send(order.getValue());
  }

  static void send(ByteString value) {
    System.out.println(value.substring(0, 4).toStringUtf8());
    count(value);
  }

  static NewRecord bill(StoredRecord order) {
    count(order.getValue());
    return NewRecord.newBuilder().setValue(order.getValue()).build();
  }

  static void count(ByteString value) {
    if (seen.add(value) && seen.size() == wanted) {
      System.err.println("waiting for SIGTERM");
      while (nodes.isRunning) Uninterruptibles.sleepUninterruptibly(10, MILLISECONDS);
    }
  }

  static class AbortingNodes extends Nodes {
    AbortingNodes(String[] addresses) {
      super(addresses);
    }

    @Override
    <Q, R> R call(MethodDescriptor<Q, R> method, Q request) {
      var response = super.call(method, request);
      if (abortedCall.equals(method.getBareMethodName())) {
        abortedCall = "";
        var describe = DescribeTransactionRequest.newBuilder().setTransactionalId("biller-1").build();
        var number = call(getDescribeTransactionMethod(), describe).getTransaction().getNumber();
        var abort = AbortTransactionRequest.newBuilder().setTransactionalId("biller-1").setNumber(number).build();
        call(getAbortTransactionMethod(), abort);
        System.out.println("aborted");
      }
      return response;
    }
  }
}
